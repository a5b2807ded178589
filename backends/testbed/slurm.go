package testbed

import (
	"cmp"
	"context"
	"crypto/rand"
	_ "embed"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// Slurm's ports. The range for srun is fixed so that a firewall can allow it.
const (
	slurmctldPort = 6817
	srunFirst     = 61000
	srunLast      = 61099
)

const (
	slurmctldPid = "/run/slurmctld.pid"
	slurmctldLog = "/var/log/slurm/slurmctld.log"
	slurmdLog    = "/var/log/slurm/slurmd.log"
	slurmState   = "/var/lib/slurm"
	slurmConf    = "/etc/slurm/slurm.conf"
	slurmJobTmp  = "/var/lib/slurm-jobs" // contains the private /tmp of each job
)

//go:embed prun.sh
var prunScript string

// slurm implements system for Slurm.
type slurm struct {
	*Cluster
	key      []byte   // the munge key, with which hosts authenticate each other's users
	settings []string // lines at the end of slurm.conf
}

// accountingScript starts the database and slurmdbd.
//
//go:embed slurmdbd.sh
var accountingScript string

// slurmRelease returns the Debian release whose Slurm the clusters run, or "" for the machine's own.
func slurmRelease() string { return os.Getenv("ZORILLA_SLURM_DEBIAN") }

// requireSlurm builds the root file system of the grid's Slurm hosts, unless they have the machine's files.
func (g *Grid) requireSlurm(t testing.TB) {
	t.Helper()
	for _, c := range g.Clusters {
		if c.Spec.System != Slurm || slurmRelease() == "" {
			continue
		}
		packages := slices.Concat(slurmPackages, accountingPackages, []string{"python3", "python3-venv", "xz-utils"})
		c.bootFrom(t, Root{Release: slurmRelease(), Packages: packages})
	}
}

var (
	slurmPackages      = []string{"slurm-wlm", "slurm-client", "munge"}
	accountingPackages = []string{"slurmdbd", "slurm-wlm-mysql-plugin", "mariadb-server-core", "mariadb-client-core"}
)

func (s *slurm) packages() []string {
	switch {
	case slurmRelease() != "":
		return nil
	case s.Spec.Accounting:
		return slices.Concat(slurmPackages, accountingPackages)
	}
	return slurmPackages
}

// ChecksAccounts reports whether a Slurm cluster's partition "members" forbids other accounts. Since 23.02, that needs accounting.
func (c *Cluster) ChecksAccounts(t testing.TB) bool {
	t.Helper()
	out, err := c.Head.Exec(t.Context(), "sbatch", "--version")
	if err != nil {
		t.Fatal(err)
	}
	_, version, _ := strings.Cut(string(out), " ")
	return c.Spec.Accounting || version < "23.02"
}

func (s *slurm) disks() []string { return []string{slurmState} }

func (s *slurm) shares() []string { return nil }

func (s *slurm) prepare() error {
	s.key = make([]byte, 128)
	rand.Read(s.key)
	return nil
}

// cores returns the number of cores of a node.
func (s *slurm) cores() int { return cmp.Or(s.Spec.Cores, 2) }

// conf returns slurm.conf. Its intervals and timeouts are seconds instead of the usual minutes. A job's
// processes are tracked by parent PID, because hosts have no cgroups.
func (s *slurm) conf() []byte {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	line("ClusterName=%s", s.Spec.Name)
	line("SlurmctldHost=%s(%s)", s.Head.Name, s.Head.InnerAddr)
	line("SlurmUser=slurm\nAuthType=auth/munge")
	line("AuthInfo=cred_expire=15") // a requeued job waits this many seconds
	line("SlurmctldPort=%d\nSrunPortRange=%d-%d", slurmctldPort, srunFirst, srunLast)
	line("StateSaveLocation=%[1]s/slurmctld\nSlurmdSpoolDir=%[1]s/slurmd", slurmState)
	line("SlurmctldPidFile=%s\nSlurmdPidFile=/run/slurmd.pid", slurmctldPid)
	line("SlurmctldLogFile=%s\nSlurmdLogFile=%s", slurmctldLog, slurmdLog)
	line("SlurmctldDebug=info\nSlurmdDebug=info\nMailProg=/bin/true")
	line("MpiDefault=none\nSwitchType=switch/none\nProctrackType=proctrack/linuxproc\nTaskPlugin=task/none")
	line("JobCompType=jobcomp/none")
	line("SchedulerType=sched/backfill\nSchedulerParameters=sched_interval=2,bf_interval=2,batch_sched_delay=0")
	line("SelectType=select/cons_tres\nSlurmdParameters=config_overrides\nReturnToService=2")
	line("TreeWidth=65533\nTCPTimeout=1\nMessageTimeout=5\nSlurmctldTimeout=10\nSlurmdTimeout=10\nMinJobAge=30\nKillWait=3")
	line("GresTypes=gpu")

	if s.Spec.Accounting {
		line("AccountingStorageType=accounting_storage/slurmdbd\nAccountingStorageHost=%s", s.Head.Name)
		line("AccountingStorageEnforce=associations,limits,qos")
	} else {
		line("AccountingStorageType=accounting_storage/none")
	}

	memory := 1000
	if s.Spec.LimitMemory {
		memory = 6000
		line("SelectTypeParameters=CR_Core_Memory\nDefMemPerCPU=1000")
		line("JobAcctGatherType=jobacct_gather/linux\nJobAcctGatherParams=OverMemoryKill\nJobAcctGatherFrequency=2")
	} else {
		line("SelectTypeParameters=CR_Core\nJobAcctGatherType=jobacct_gather/none")
	}
	memory = cmp.Or(s.Spec.MemoryMiB, memory)

	nodes := make([]string, len(s.Nodes))
	for i, h := range s.Nodes {
		nodes[i] = h.Name
		more := " Feature=new"
		if i < 2 {
			more = " Feature=old"
		}
		if i == len(s.Nodes)-1 {
			more += " Gres=gpu:2"
		}
		line("NodeName=%s CPUs=%d Boards=1 SocketsPerBoard=1 CoresPerSocket=%d ThreadsPerCore=1 RealMemory=%d%s State=UNKNOWN",
			h.Name, s.cores(), s.cores(), memory, more)
	}
	line("PartitionName=batch Nodes=%s Default=YES MaxTime=04:00:00 DefaultTime=00:30:00 State=UP", strings.Join(nodes, ","))
	line("PartitionName=short Nodes=%s MaxTime=00:02:00 DefaultTime=00:01:00 MaxNodes=1 State=UP", strings.Join(nodes[:min(2, len(nodes))], ","))
	line("PartitionName=members Nodes=%s AllowAccounts=physics State=UP", nodes[0])
	line("PartitionName=down Nodes=%s MaxTime=00:10:00 State=DOWN", nodes[0])
	for _, l := range s.settings {
		line("%s", l)
	}
	return []byte(b.String())
}

func (s *slurm) files(h *Host) []hostFile {
	var more []hostFile
	if h == s.Head && s.Spec.Prun {
		more = append(more, hostFile{path: "/usr/local/bin/prun", content: []byte(prunScript), mode: 0o755})
	}
	return append(more, []hostFile{
		{path: "/etc/munge/munge.key", content: s.key, mode: 0o400, owner: "munge"},
		{path: slurmConf, content: s.conf(), mode: 0o644},
		// No cgroups are mounted, but slurmd does not start without this setting.
		{path: "/etc/slurm/cgroup.conf", content: []byte("CgroupPlugin=cgroup/v1\n"), mode: 0o644},
		{path: "/etc/slurm/gres.conf", content: fmt.Appendf(nil, "NodeName=%s Name=gpu File=/dev/fakegpu[0-1]\n", s.Nodes[len(s.Nodes)-1].Name), mode: 0o644},
	}...)
}

// slurmDirs creates the directories and devices that the daemons do not create themselves.
const slurmDirs = `set -e
install -d -o munge -g munge /run/munge /var/lib/munge /var/log/munge
install -d -o slurm -g slurm /var/log/slurm /var/lib/slurm /var/lib/slurm/slurmctld
install -d /var/lib/slurm/slurmd
ln -s null /dev/fakegpu0
ln -s null /dev/fakegpu1`

// privateTmpScript replaces slurmstepd, which starts each job step, with a script that first mounts a new directory on /tmp.
// Slurm's own job_container/tmpfs is meant for nodes that track processes with cgroups.
const privateTmpScript = `set -e
install -D /usr/sbin/slurmstepd /usr/local/libexec/slurmstepd
cat >/usr/sbin/slurmstepd <<'END'
#!/bin/sh -e
dir=$(mktemp -d -p ` + slurmJobTmp + `)
chmod 1777 "$dir"
exec unshare --mount sh -ec 'mount --bind "$0" /tmp; exec /usr/local/libexec/slurmstepd "$@"' "$dir" "$@"
END`

// set replaces the lines at the end of slurm.conf, on all hosts.
func (s *slurm) set(ctx context.Context, lines ...string) error {
	s.settings = lines
	for _, h := range s.Hosts() {
		if err := h.WriteFile(slurmConf, s.conf(), 0o644); err != nil {
			return err
		}
	}
	_, err := s.Head.Exec(ctx, "scontrol", "reconfigure")
	return err
}

func (s *slurm) start(ctx context.Context, h *Host) error {
	commands := [][]string{
		{"sh", "-c", slurmDirs},
		{"runuser", "-u", "munge", "--", "/usr/sbin/munged", "--force"},
	}
	if h.root != "" {
		commands = append(commands, []string{"ln", "-sf", javaHome + "/bin/java", "/usr/local/bin/java"})
	}
	if h == s.Head && s.Spec.Accounting {
		commands = append(commands, []string{"sh", "-c", accountingScript, "sh", s.Spec.Name})
	}
	if h != s.Head && s.Spec.PrivateTmp {
		commands = append(commands, []string{"sh", "-c", privateTmpScript})
	}

	for _, argv := range commands {
		if _, err := h.Exec(ctx, argv...); err != nil {
			return err
		}
	}

	if h == s.Head {
		return s.controller(ctx, true)
	}
	if s.Spec.Cores > runtime.NumCPU() {
		return h.execWithCores(ctx, s.Spec.Cores, "/usr/sbin/slurmd")
	}
	_, err := h.Exec(ctx, "/usr/sbin/slurmd")
	return err
}

func (s *slurm) ready(ctx context.Context) (bool, error) {
	out, err := s.Head.Exec(ctx, "sinfo", "-h", "-p", "batch", "-t", "idle,mixed,allocated,completing", "-o", "%D %T")
	if err != nil {
		return false, err
	}
	n := 0
	for line := range strings.Lines(string(out)) {
		var some int
		var state string
		// An asterisk marks a node that does not respond.
		if _, err := fmt.Sscan(line, &some, &state); err == nil && !strings.HasSuffix(state, "*") {
			n += some
		}
	}
	return n == len(s.Nodes), nil
}

func (s *slurm) controller(ctx context.Context, run bool) error {
	if run {
		_, err := s.Head.Exec(ctx, "/usr/sbin/slurmctld")
		return err
	}
	return s.Head.endDaemon(ctx, slurmctldPid)
}

func (s *slurm) jobs(ctx context.Context) ([]string, error) {
	out, err := s.Head.Exec(ctx, "squeue", "-h", "-o", "%i of %u: %T (%r) %j on %N")
	if err != nil {
		return nil, err
	}
	return nonEmptyLines(out), nil
}

func (s *slurm) fill(ctx context.Context, command string) (int, error) {
	_, err := s.Head.ExecAs(ctx, "bob", "sbatch", "-p", "batch", "-N", strconv.Itoa(len(s.Nodes)), "--exclusive",
		"-D", "/", "-o", "/dev/null", "-J", "fill", "--wrap", "srun sh -c '"+command+"'")
	return 1, err
}

func (s *slurm) remove(ctx context.Context, user string) error {
	_, err := s.Head.Exec(ctx, "scancel", "-u", user)
	return err
}

func (s *slurm) logs(h *Host) []string {
	if h == s.Head {
		return []string{slurmctldLog}
	}
	return []string{slurmdLog}
}
