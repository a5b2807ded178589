package testbed

import (
	"errors"
	"fmt"
	"path"
	"slices"
)

// System is a kind of scheduler. Its value is the scheduler's name in site URLs.
type System string

const (
	// Slurm is Slurm 22.05, by default without accounting. Each node has [Spec.Cores] cores, and the last node also has
	// two fake GPUs. The first two nodes have the feature "old", and the others "new". A job that exceeds
	// its partition's limits stays pending forever. The partitions are:
	//   - "batch", the default;
	//   - "short", with the first two nodes and at most two minutes and one node per job;
	//   - "members", for the account "physics", which no user has; see [Cluster.ChecksAccounts];
	//   - "down", which starts no jobs.
	//
	// If ZORILLA_SLURM_DEBIAN names a Debian release, such as "unstable", the hosts boot from a [Root] with that release's Slurm.
	Slurm System = "slurm"
	// OAR is OAR 2.5.9 with PostgreSQL, or OAR 2.6.1 if ZORILLA_OAR_DEBIAN is "trixie". Its hosts boot from a
	// [Root], and tests are skipped unless ZORILLA_LONG is set. Each node has 16 cores and no GPUs. The
	// database does not survive a reboot. A [WAN] does not support it.
	OAR System = "oar"
	// SGE is Son of Grid Engine 8.1.9. Each node has two slots in the queue "all.q", and two in "short.q"
	// that are used when the first are taken. Jobs in "short.q" get SIGUSR1 after 50 s and are killed
	// after a minute. A job that requests more than the cluster has stays pending forever. Commands on a
	// job's other nodes are started with qrsh -inherit. The parallel environments are:
	//   - "mpi", which allocates slots round-robin;
	//   - "onepernode", which allocates one slot per node;
	//   - "smp", which allocates all slots on one node.
	SGE System = "sge"
	// PBS is any version of OpenPBS that is installed in /opt/pbs. Debian has no package for it, so tests
	// are skipped if it is missing, also in CI. Each node has two cores and 1000 MB, and the last node
	// also has two fake GPUs. A job that requests more than the cluster has stays pending forever. The
	// queues are:
	//   - "workq", the default;
	//   - "short", with at most two minutes per job;
	//   - "members", for the group "physics";
	//   - "down", which starts no jobs;
	//   - "closed", which accepts no jobs.
	PBS System = "pbs"
	// Condor is HTCondor 23.9. Its hosts boot Debian 13 from a [Root], and tests are skipped unless
	// ZORILLA_LONG is set. Each node has eight cores. A job that uses more disk than it has requested is
	// held. A user may have 300 jobs. A [WAN] does not support it.
	Condor System = "condor"
)

// Spec describes a cluster to start.
type Spec struct {
	// Name is the head node's name: at most eight lower-case letters. Compute nodes are named Name1,
	// Name2, and so on.
	Name string
	// System is the scheduler.
	System System
	// Nodes is the number of compute nodes, from 1 to 16.
	Nodes int
	// Shared is the path of a directory that all hosts share and all users can write to. The value "/home"
	// shares the home directories. If Shared is empty, the hosts share nothing.
	Shared string
	// SharedHome shares the home directories in addition to Shared.
	SharedHome bool
	// Firewalled adds a firewall that drops connections from compute nodes to the head node, except those to
	// the scheduler's ports. It works only with Slurm.
	Firewalled bool
	// Prun installs on the head node an imitation of the DAS clusters' prun command, which uses Slurm.
	Prun bool
	// LimitMemory makes Slurm allocate memory, and kill jobs that exceed theirs. A node then has 6000 MiB, and a
	// job gets 1000 MiB for each core by default.
	LimitMemory bool
	// Accounting gives Slurm a database, with slurmdbd and MariaDB, and enforces the limits in it. Alice and bob belong to the
	// account "lab", and have the QOS "normal". The database does not survive a reboot.
	Accounting bool
	// Cores is the number of cores of each Slurm node, at most 64. Zero means two. Jobs see that many processors even if the
	// machine has fewer. In that case they cannot install a seccomp filter with a listener, because they already have one.
	Cores int
	// MemoryMiB replaces the default memory of each Slurm node.
	MemoryMiB int
	// PrivateTmp gives each Slurm job an empty /tmp of its own, and so does each srun inside a job. These directories and the
	// head node's /tmp are on the machine's disk, so they have room for more than the usual 1 GiB. They remain until the
	// cluster stops.
	PrivateTmp bool
}

// maxCores is the number of processors that fit in one word of an affinity mask.
const maxCores = 64

func (s Spec) check() error {
	changesNodes := s.Cores != 0 || s.MemoryMiB != 0 || s.PrivateTmp
	switch {
	case changesNodes && s.System != Slurm:
		return fmt.Errorf("the nodes of %s cannot be changed", s.System)
	case s.Cores < 0 || s.Cores > maxCores:
		return fmt.Errorf("%d cores, want at most %d", s.Cores, maxCores)
	case s.Name == "" || len(s.Name) > 8 || slices.ContainsFunc([]byte(s.Name), func(c byte) bool { return c < 'a' || c > 'z' }):
		return errors.New("want a name of up to eight lower-case letters")
	case s.Nodes < 1 || s.Nodes > 16:
		return fmt.Errorf("%d nodes, want 1 to 16", s.Nodes)
	case s.Shared != "" && (!path.IsAbs(s.Shared) || path.Clean(s.Shared) != s.Shared):
		return fmt.Errorf("the shared directory %q is not a clean absolute path", s.Shared)
	case !slices.Contains([]System{Slurm, SGE, PBS, OAR, Condor}, s.System):
		return fmt.Errorf("unknown scheduler %q", s.System)
	case s.Firewalled && s.System != Slurm && s.System != SGE:
		return fmt.Errorf("a firewall is not supported for %s, because its nodes use arbitrary ports", s.System)
	}
	return nil
}

// firewallRules returns nftables rules that let compute nodes connect only to the scheduler's ports on their
// head node. Packets of established connections pass, and all others are dropped.
func firewallRules() string {
	return fmt.Sprintf(`table inet wall {
chain input {
type filter hook input priority filter; policy accept;
iifname != eth1 accept
ct state established,related accept
meta l4proto { icmp, icmpv6 } accept
tcp dport { %d, %d-%d } accept
drop
}
}
`, slurmctldPort, srunFirst, srunLast)
}
