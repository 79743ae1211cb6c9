/* meter.h - how far a long job is: a bar on a terminal, a line now and then elsewhere.
 *
 * On standard error, so that standard output holds results only.  What is quicker than half a
 * second shows nothing.
 */
#ifndef TOOLS_LOOMCTL_METER_H
#define TOOLS_LOOMCTL_METER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct meter {
    const char *what; /* a verb: "verifying"; a string that stays */
    bool terminal, drawn;
    uint64_t began_ns, shown_ns;
};

void meter_begin(struct meter *meter, const char *what);
/* meter_show - done of all bytes; cheap to call often.  all 0: not known yet. */
void meter_show(struct meter *meter, uint64_t done, uint64_t all);
void meter_progress(void *meter, uint64_t done, uint64_t all); /* the same, as a callback */
/* meter_percent - the same of a job that is not about bytes. */
void meter_percent(struct meter *meter, unsigned percent);
/* meter_say - the same of a job that has no end: any line. */
void meter_say(struct meter *meter, const char *line);
/* meter_clear - take the bar away: a line is about to be printed, or the job is over. */
void meter_clear(struct meter *meter);
/* meter_line - what meter_show() would say, into at; terminated.  Returns at.  took_ns 0: no pace.
 */
char *meter_line(char *at, size_t room, const char *what, uint64_t done, uint64_t all,
                 uint64_t took_ns);

#endif
