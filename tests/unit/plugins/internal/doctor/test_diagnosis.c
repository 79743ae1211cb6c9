/* These tests cover the comparison of the members' answers, which may be missing or malformed. */
#include <criterion/criterion.h>

#include "plugins/internal/doctor/doctor.h"

#define ANSWER(records) {"\1" records, sizeof records}
#define PROPERTY(name, value) "\10password\0" name "\0" value "\0"

static void report_difference(struct diagnosis *d, const struct property_difference *difference)
{
    d->report(d, FINDING_BAD, "", "%s of %zu: %s", difference->name, difference->n, difference->summary);
}

static const struct doctor_check checks[] = {{"password", .differs = report_difference}, {0}};
static const struct module comparing = {.services = (const struct service[]){{SERVICE_CHECKS, checks}, {0}}};

static void expect_findings(const struct survey_answer *answers, size_t n, const char *expected)
{
    struct text result = {0}, lines = {0};
    struct record r;

    modules[0] = &comparing;
    modules[1] = NULL;
    diagnosis_compare(&(struct server){0}, &(struct survey){.answers = answers, .n_answers = n}, &result);
    for (struct loom_slice rest = records_open(text_bytes(&result)); records_next(&rest, &r);)
        text_add(&lines, "%s %s %.70s\n", finding_levels[r.kind], r.check, r.text);
    text_add_bytes(&lines, "", 1);
    cr_assert_str_eq(lines.at, expected);
    text_free(&result);
    text_free(&lines);
}

Test(diagnosis, only_differing_properties_are_reported_once)
{
    const struct survey_answer answers[] = {
        {"a", NULL, ANSWER(PROPERTY("same", "x") PROPERTY("set", "yes"))},
        {"b", NULL, ANSWER(PROPERTY("set", "no") PROPERTY("same", "x") PROPERTY("late", ""))},
        {"c", NULL, ANSWER(PROPERTY("late", "x\ny") PROPERTY("set", "no") PROPERTY("alone", "x"))},
    };

    expect_findings(answers, 3,
                    "bad password set of 3: yes on a; no on b, c\n"
                    "bad password late of 2: \"\" on b; x?y on c\n");
}

Test(diagnosis, a_missing_or_malformed_answer_is_not_compared)
{
    const struct survey_answer answers[] = {
        {"a", NULL, ANSWER(PROPERTY("set", "yes") "\2node_unreachable\0down\0text\0")},
        {"cut", NULL, ANSWER("\10password\0set\0no")},
        {"down", "unreachable", {"", 0}},
        {"new", "joining", {"", 0}},
        {"slow", "timeout", {"", 0}},
        {"later", NULL, {"\2", 1}},
    };

    expect_findings(answers, 6,
                    "bad node_silent node not answering: slow has not answered within 2 s (timeout). Check \n"
                    "warn node_silent node not checked: later does not run this version of the doctor plugin\n");
}
