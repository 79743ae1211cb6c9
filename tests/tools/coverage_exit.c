/* This file saves the line counts of loomcache-check in the coverage preset. The processes of that program end with
 * _exit(), which would discard the counts. */
void __gcov_dump(void);
void __real__exit(int code);
void __wrap__exit(int code);

void __wrap__exit(int code)
{
    __gcov_dump();
    __real__exit(code);
}
