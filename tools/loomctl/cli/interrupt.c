/* This file implements the handling of Ctrl-C that interrupt.h describes. */
#include "tools/loomctl/cli/interrupt.h"

#include <signal.h>
#include <stddef.h>

static volatile sig_atomic_t noted;

static void note(int number)
{
    (void)number;
    noted = 1;
}

void interrupt_watch(void)
{
    static const int numbers[] = {SIGINT, SIGTERM, SIGHUP};
    struct sigaction action = {.sa_handler = note, .sa_flags = SA_RESETHAND};

    sigemptyset(&action.sa_mask);
    for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++)
        sigaction(numbers[i], &action, NULL);
}

bool interrupt_is_noted(void) { return noted != 0; }

int interrupt_check(struct error *error)
{
    if (!noted) return 0;
    return error_set(error, LOOM_E_CANCELLED,
                     "interrupted; the incomplete output has been removed");
}
