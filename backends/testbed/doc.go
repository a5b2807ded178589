// Package testbed runs real OpenSSH servers, real schedulers and emulated wide-area networks for tests.
// Everything runs in namespaces on one Linux machine, and leaves that machine's files and network
// unchanged.
//
// There are four kinds of network:
//   - a [Farm] is a small network of SSH hosts;
//   - an [Odd] has hosts that are each unusual in a different way;
//   - a [WAN] has sites with delays, firewalls and NATs between them;
//   - a [Grid] has clusters that each run Slurm, Grid Engine or OpenPBS.
//
// Every [Host] has its own network, mount, UTS, IPC and PID namespaces. Its root file system is an overlayfs mount
// on the machine's, so it has the machine's programs but not the machine's home directories, temporary
// files or processes. Changes on a host are discarded with the host, except on the disks that a cluster's
// hosts retain across a reboot. Hosts are connected to bridges in isolated namespaces, so two networks
// never interfere, whether they belong to one process or two. This is a farm:
//
//	client ─┬─ plain        a noisy .bashrc
//	        ├─ bastion ───┬─ inner1
//	        │             └─ inner2      no route from the client
//	        └─ noforward ─── inner3      sshd forbids all forwarding
//
// Two kinds of host boot a root file system of their own. A [Server] has Debian packages that the machine
// must not have, and a [SystemdHost] has systemd as process 1. An [NFSHost] is a virtual machine with a
// kernel of its own.
//
// The client is only a network namespace. [Net.Dial] makes connections from it, and [Net.Command] runs
// programs in it, which see the machine's files.
//
// A network never outlives the test process that started it. That process holds the only write end of a
// pipe, which is closed by [Net.Close] or when the process exits, even by SIGKILL. Process 1 of every host
// then exits, which kills all processes on the host. A cleanup process kills the programs in the client's
// namespace and removes the network's directory, including the clusters' disks. The TUN devices of a WAN
// are open files of the test process. No namespace is named, and nothing is mounted in the machine's own
// mount namespace, so nothing else needs cleanup.
//
// The environment variable ZORILLA_TESTBED controls the package. If it is unset, tests that need a network
// are skipped. With "use", they run with the installed Debian packages. With "install", missing packages
// are installed first. See [Require].
//
// The package is not a container engine. It has no resource limits and no security boundary.
// Root on a host is root on the machine.
package testbed
