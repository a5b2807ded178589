// Package vm runs the processes of a worker in a virtual machine under QEMU.
//
//	host                                              VM
//	stub ── socket ── [Machine] ══ virtio-serial ══ agent ── guard ── the job's program
//	                     │                            │
//	           worker's directory ◄──── mirror ────► the same path
//
// [Boot] starts QEMU with the disks of an image, an empty overlay for each disk, and a seed in cloud-init's NoCloud
// format. The seed contains the pilot's binary, which cloud-init starts as the agent. The host and the agent
// exchange multiplexed streams over one serial port, so they do not depend on the VM's network.
//
// A stub is a process on the host that represents one command in the VM; see [Machine.Command]. It speaks
// the protocol of package command with the agent. The rest of the pilot starts, signals and kills it like any other
// worker.
//
// Files are copied, because the kernels of cloud images have no 9p, and virtiofs needs privileges.
// [Machine.Push] sends the host's changes before a command, and [Machine.Pull] fetches the VM's changes
// afterwards. [Machine.Follow] fetches checkpoints and live files in between.
//
// QEMU's user-mode networking makes the VM's connections on the host, inside the worker's network.
// [Machine.ForwardPorts] makes QEMU listen on the ports on which the VM listens.
//
// The VM is not trusted. The host limits the size of every message and the time for every reply. It writes the
// VM's files only through an [os.Root], and never follows a symbolic link when it sends files.
package vm
