/* Forced starts beside watchers.
 *
 * At one moment of a run, the disk of one member is copied as a power loss would leave it, and all
 * other members count as lost. The copy is started with --force-new-cluster, by the server's own
 * code, among crashes and full disks, and after a crash also without the flag. Each watcher then
 * resumes there from the revision that it has reached. The run itself continues undisturbed. */
#ifndef TEST_SIM_FORCED_H
#define TEST_SIM_FORCED_H

struct sim;

/* Called at regular times while the faults last. Draws whether this is the moment. */
void forced_poll(struct sim *s);

#endif
