// Package world runs whole sessions in virtual time, and checks Zorilla's promises after each of them.
//
// The real launcher, hubs, pilots and executors run in one [testing/synctest] bubble, with their default timers, real
// TLS and real files. Each has a system.System of its own, which the world implements. A scenario is a function that
// builds sites, starts commands and causes faults:
//
//	world.Run(t, func(w *world.World) {
//		das := w.Cluster("das", 2)
//		run := w.Start(world.Job{Tasks: 20, Takes: time.Minute})
//		run.AwaitReady(das)
//		w.CloseLaptop(time.Hour)
//		run.Succeeds()
//	})
//
// The world records what happens to programs, files and instances. It judges each [Promise] by that record, and reads
// Zorilla's own events only to learn what the user was told. A [Report] also says which promises had something to
// protect, so that a set of generated scenarios can show that it tests them.
//
// # What is simulated
//
//   - The network is package memnet, without delay. A connection that crosses a fault is held, as TCP would hold it.
//   - A login runs the launcher's shell scripts in a real shell. The scripts that start, find or kill processes are
//     imitated, because all nodes share one real process.
//   - The scheduler behaves like Slurm, and the cloud like EC2 with Zorilla's boot script. The adapters are not used.
//   - The user's program is a goroutine. It checks its variable and its input, takes virtual time, saves checkpoints and
//     writes a result.
//   - Ctrl-C and SIGTERM reach a launcher as the command passes them on, through a frontend.Stopper. A launcher that
//     exits on SIGTERM is killed.
//   - A paused process gets no traffic, and blocks when it reads its clock. The timers of a hub or pilot still fire.
//   - A killed process is cut off from the world, and then ended. Its files are put back as they were at the kill.
//
// Sandboxes, packages, private networks, MPI and the local site need real processes, and are tested elsewhere.
//
// # Sleep
//
// A launcher starts its timers with package gat/x/timing, on a clock that the world gives it. None of them fires while
// the launcher sleeps. After [World.CloseLaptop], a suspension, each has its remaining time left. After [Process.Pause],
// a SIGSTOP, all that are due fire at once. The launcher then detects the sleep from its system's clock, as a real one
// does. A scenario fails if a sleeping launcher reports an event, sends a request over a login or calls the cloud, or if
// an output file on the closed laptop appears, disappears or changes its size.
//
// The model has two limits:
//
//   - All nodes share Go's monotonic clock, so [time.Since] includes a suspension. That is true on Windows, but not on
//     Linux or macOS. [Process.SkipTime] shows the difference, by advancing only the system's clock.
//   - The timers of yamux, and the deadlines and stall timers of single streams, still expire. A connection or transfer
//     that was already stalled may therefore fail during the sleep and not after it. The state directory may record
//     that, and its heartbeat file is still rewritten.
//
// # Signals
//
// SIGKILL must not lose a result that SIGTERM keeps. With ZORILLA_WORLD_SWAP_SIGNALS=1, each hub or pilot that a scenario
// or its scheduler ends gets the other of these signals. From then on, only the promise [Kept] is judged.
//
// # Debugging
//
// Each scenario runs in a process of its own, because yamux shares timers between all its sessions. A failure prints
// the scenario's faults, programs and events in order; go test -v prints them always. Set ZORILLA_WORLD_LOG=1 to add
// the launcher's log and keep the logs of hubs and pilots. A scenario is not replayed exactly, because the Go scheduler
// orders the goroutines within one instant. For exact replay, see package pilot/sim.
//
// The clock stands still while a goroutine waits for a mutex or for the real kernel. Code that holds a mutex across a
// timer therefore stops the scenario, which then fails with the stacks of all goroutines.
package world
