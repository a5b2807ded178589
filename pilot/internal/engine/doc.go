// Package engine runs programs in the unpacked root directory of an image, with the host's Apptainer,
// Singularity, Podman or Docker. The pilot uses it on hosts that forbid user namespaces, where package enter
// cannot create a container.
//
// Each engine has its own rules for variables, standard input, signals and exit statuses. To avoid these rules,
// the engine never starts the worker's program. It starts the pilot's binary, which is mounted in the container:
//
//	guard ── stub ── engine ··· init ── program
//	          └──── socket ──────┘
//
// The stub represents the program on the host. It starts the engine with the host's login environment, and
// discards the engine's output unless the start fails. The init process connects to the stub, and receives the
// stub's open standard streams. It then starts the program as a server of package command. If the connection closes,
// init kills the container's processes.
//
// A container shares the network, the host name, the devices and the process IDs of the host. It is not a sandbox.
package engine
