/* This header lets other internal plugins ask about sources without naming them in NEEDS. */
#ifndef PLUGINS_INTERNAL_SOURCES_API_H
#define PLUGINS_INTERNAL_SOURCES_API_H

#include <stdint.h>

#define SERVICE_SOURCES "sources"
struct sources_api {
    /* is_reserved() returns true if clients must not see the keys of a database. [any-thread] */
    bool (*is_reserved)(uint8_t db);
    /* count_faults() counts the sources whose commands would fail if this node led their groups,
     * and the sources from which it cannot load. is_impaired is true while another voter can do
     * more. Call it regularly. [any-thread] */
    void (*count_faults)(bool is_impaired, uint8_t *ret_n_leader_sources, uint8_t *ret_n_databases);
    /* forget_failed_stores() ends the faults that only a store could disprove. [any-thread] */
    void (*forget_failed_stores)(void);
};

#endif
