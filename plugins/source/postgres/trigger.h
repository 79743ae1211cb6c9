/* This is the trigger function that `loomctl source trigger` prints. The listener accepts no other,
 * because it cannot prove what another function notifies. */
#ifndef PLUGINS_SOURCE_POSTGRES_TRIGGER_H
#define PLUGINS_SOURCE_POSTGRES_TRIGGER_H

/* The search_path of a writer must not change the meaning of the body. */
#define PG_TRIGGER_SEARCH_PATH "pg_catalog, pg_temp"

/* The arguments are the channel and the id column. The empty payload stands for any row. */
static const char pg_trigger_body[] =
    "\n"
    "DECLARE\n"
    "    ids text[] := ARRAY[''];\n"
    "    id text;\n"
    "BEGIN\n"
    "    IF TG_LEVEL = 'ROW' THEN\n"
    "        EXECUTE format('SELECT ARRAY[($1).%1$I::text, ($2).%1$I::text]', TG_ARGV[1])\n"
    "            INTO ids USING OLD, NEW;\n"
    "    END IF;\n"
    "    FOREACH id IN ARRAY array_remove(ids, NULL) LOOP\n"
    "        IF octet_length(id) >= 8000 THEN id := ''; END IF;\n"
    "        PERFORM pg_notify(TG_ARGV[0], id);\n"
    "    END LOOP;\n"
    "    RETURN NULL;\n"
    "END ";

#endif
