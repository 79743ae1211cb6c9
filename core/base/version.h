/* This header identifies the build. The compiler defines LOOM_VERSION from the file VERSION. */
#ifndef CORE_BASE_VERSION_H
#define CORE_BASE_VERSION_H

/* This is the abbreviated commit, with "-dirty" if git has reported changes, or "unknown". Only the
 * programs contain it, so that a new commit rebuilds no plugin. */
extern const char version_commit[];

#endif
