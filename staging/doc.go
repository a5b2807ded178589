// Package staging moves sets of files between nodes: inputs to the workers, and results back to
// the launcher.
//
// Content is trusted because of its digest, never because of its sender. Any node that has a chunk
// may serve it, and the receiver verifies each chunk before it writes it.
//
//	launcher                           pilot
//	Build ──► Set ── Serve ══stream══► Store.Fetch ──► Store ──► Materialize ──► working directory
//	                                                                               │
//	Results ◄════════stream══════ Serve ◄── Set ◄────────── Collect ◄──────────────┘
//
// Programs run in a [Workspace]. It leaves the results of each program in a directory of their own, which
// [Collect] reads. Between the tasks of a sweep it restores the inputs that a task has changed.
//
// # File sets
//
// The [Name] of a set has two BLAKE3 digests: one of its root manifest, which stands for the
// content, and one of the modification times. The same content therefore has the same manifests
// whatever its times are.
//
//	root manifest ── lists ──► files                          up to about 10,000 entries
//	root manifest ── lists ──► manifests ── list ──► files    several million entries
//	times         ── lists ──► times of each manifest
//
// A [wire.Manifest] has at most 16 MiB. Entries are in the order of a directory walk, see
// [wire.ComparePaths]. A set is built, checked, fetched and written one manifest at a time, so no
// node holds the whole list in memory. A hash of the names decides where a manifest ends, so a
// change in one place leaves the other manifests as they were.
//
//   - A name is a string of bytes in any encoding. If the launcher's file system rejects a name,
//     [Results] changes it and reports the change.
//   - A file is a list of chunks of 64 KiB to 16 MiB, each with its digest. Chunks of zeros are
//     holes. They are not sent and take no space at the receiver.
//   - In a large set of inputs, neighbouring small files share a chunk: see [BuildOptions.Group].
//   - A symbolic link to a file in the set is made relative. Any other link among inputs points to
//     the absolute path that it resolves to on the launcher. Among results it is only reported.
//   - Hard links are preserved.
//   - The inputs that a program removed are listed in a result file: see [ChangesName].
//   - A result that cannot be sent, such as a socket, is listed with a [wire.Absence].
//
// # Local inputs
//
// An [InputSnapshot] protects a job from later edits of its inputs. If all pilots run on the launcher's machine, they
// take the large files of that snapshot instead of downloading them: see [Lender].
//
// # Parallel streams
//
// Chunks need no order, so a download divides them among several streams. A large download from
// another site uses up to 16, because one TCP connection cannot fill a long path that loses packets.
// No streams are added through an SSH login or a hub. A swarm uses one stream for each pair of nodes.
//
// # Packages below
//
//	store      chunks on a host, with reference counts and a cache between runs
//	tree       writes manifests to a directory
//	changes    finds the files that a program has changed
//	disk       safe removal, private directories, holes, umasks, durable writes
//	swarm      pilots pass large sets on to each other
//	snapshot   files of a running program: checkpoints and live copies
//	replica    moves snapshots between nodes
//	spool      stdout and stderr of workers
//	feed       a pipe as the standard input of a worker
//	compress   compression for slow links
//	glob       the patterns of --return
//	codefile   recognizes files that could run as code
//	envdir     recognizes installed environments, which are not results
//
// The package does not open connections or schedule work. It uses a [Stream] that its caller has
// opened to an authenticated peer. Every path from another node is used through an [os.Root].
package staging
