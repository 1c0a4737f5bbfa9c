/* With LD_PRELOAD, gives TLS libraries the clock of jumping_daemon.py: they check certificates with time().
   libfaketime would also shift the deadlines of timers. CLOCK_FILE is the path of the offset in nanoseconds. */
#include <stdio.h>
#include <time.h>

time_t time(time_t *result) {
    long long offset = 0;
    FILE *file = fopen(CLOCK_FILE, "re");
    if (file != NULL) {
        if (fscanf(file, "%lld", &offset) != 1) offset = 0;
        fclose(file);
    }
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    time_t shifted = now.tv_sec + offset / 1000000000;
    if (result != NULL) *result = shifted;
    return shifted;
}
