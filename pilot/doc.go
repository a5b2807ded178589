// Package pilot is the program that runs on every remote host: as a pilot, which offers slots to
// jobs, or as a hub, which relays for the pilots of its site. [Main] is its entry point. The same
// binary also provides the helpers that a pilot starts, and the commands of job scripts.
//
// These packages make up a node. The launcher's node also uses agent and core.
//
//	daemon     the process: it starts the parts below, joins the session and shuts down
//	agent      connects the core to the network and the clock
//	core       all decisions, without I/O
//	executor   the service of a pilot: it runs workers and tasks
//	hub        the service of a hub: it holds results, caches inputs and submits pilots
//
// These describe where and how a node runs:
//
//	boot       the record with which the launcher starts a pilot or hub
//	host       the host's policy, load, GPUs, clock and session directory
//	guest      starts a pilot for the owner of a machine, who has joined by invitation
//
// These start and confine a worker:
//
//	isolation  decides how a worker is isolated
//	process    starts, limits and ends its processes
//	enter      sets up its sandbox or container
//	image      unpacks container images
//	vm         runs virtual machines
//
// These serve a running worker:
//
//	network    the private network of a job
//	access     shells, forwarded ports and channels to the user's machine
//	command    runs a command in a worker, a container or a virtual machine
//	compat     the commands and variables that job scripts and MPI expect
//	jel        membership, elections and signals for the job's program
//
// Package sim runs the cores of many nodes in a simulation.
package pilot
