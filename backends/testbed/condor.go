package testbed

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
)

const condorSpool = "/var/spool/condor"

// condorConfig is the configuration of all hosts. It shortens HTCondor's intervals, and keeps its daemons
// away from the machine's sysctls and control groups.
const condorConfig = `UID_DOMAIN = test
TRUST_UID_DOMAIN = true
FILESYSTEM_DOMAIN = $(FULL_HOSTNAME)
SEC_DEFAULT_AUTHENTICATION = REQUIRED
SEC_DEFAULT_AUTHENTICATION_METHODS = CLAIMTOBE, IDTOKENS
SEC_DEFAULT_ENCRYPTION = OPTIONAL
SEC_DEFAULT_INTEGRITY = OPTIONAL
SEC_KNOWN_HOSTS = /dev/null
ALLOW_READ = *
ALLOW_WRITE = *
ALLOW_DAEMON = *
ALLOW_NEGOTIATOR = *
ALLOW_ADMINISTRATOR = *
ENABLE_KERNEL_TUNING = false
BASE_CGROUP =
ENABLE_IPV6 = false
RUNBENCHMARKS = false
MAIL = /bin/true

NUM_CPUS = 8
MEMORY = 16000
DISK = 100000000
use FEATURE : PartitionableSlot
use POLICY : Hold_If_Disk_Exceeded
MAX_JOBS_PER_OWNER = 300
SUBMIT_REQUIREMENT_NAMES = Project
SUBMIT_REQUIREMENT_Project = AcctGroup =!= "closed"
SUBMIT_REQUIREMENT_Project_REASON = "the project has ended"

NEGOTIATOR_INTERVAL = 2
NEGOTIATOR_CYCLE_DELAY = 1
NEGOTIATOR_MIN_INTERVAL = 1
SCHEDD_MIN_INTERVAL = 1
CLAIM_WORKLIFE = 0
SCHEDD_INTERVAL = 5
UPDATE_INTERVAL = 5
POLLING_INTERVAL = 2
PERIODIC_EXPR_INTERVAL = 5
STARTER_INITIAL_UPDATE_INTERVAL = 2
STARTER_UPDATE_INTERVAL = 3
`

// condor implements system for HTCondor.
type condor struct{ *Cluster }

// requireCondor builds the root file system of the grid's HTCondor hosts. It skips the test unless
// ZORILLA_LONG is set, because the first build takes minutes.
func (g *Grid) requireCondor(t testing.TB) {
	t.Helper()
	for _, c := range g.Clusters {
		if c.Spec.System != Condor {
			continue
		}
		long.Require(t)
		c.bootFrom(t, Root{Release: "trixie", Packages: []string{"condor"}})
	}
}

func (c *condor) packages() []string { return nil }

func (c *condor) disks() []string { return []string{condorSpool} }

func (c *condor) shares() []string { return nil }

func (c *condor) prepare() error { return nil }

func (c *condor) files(h *Host) []hostFile {
	daemons := "STARTD"
	if h == c.Head {
		daemons = "COLLECTOR NEGOTIATOR SCHEDD"
	}
	own := fmt.Sprintf("DAEMON_LIST = MASTER %s\nCONDOR_HOST = %s\nNETWORK_INTERFACE = %s\n", daemons, c.Head.Name, h.innerAddr())
	return []hostFile{{path: "/etc/condor/condor_config.local", content: []byte(own + condorConfig), mode: 0o644}}
}

func (c *condor) start(ctx context.Context, h *Host) error {
	_, err := h.Exec(ctx, "sh", "-ec", `rm -f /etc/condor/config.d/*
ln -sf "$1/bin/java" /usr/local/bin/java
install -d -o condor -g condor /run/condor /run/lock/condor "$2"
condor_master </dev/null >/dev/null 2>&1`, "sh", javaHome, condorSpool)
	return err
}

func (c *condor) ready(ctx context.Context) (bool, error) {
	out, err := c.Head.Exec(ctx, "sh", "-c", "condor_q >/dev/null && condor_status -constraint PartitionableSlot -af Machine")
	return len(nonEmptyLines(out)) == len(c.Nodes), err
}

func (c *condor) controller(ctx context.Context, run bool) error {
	if run {
		_, err := c.Head.Exec(ctx, "condor_on", "-daemon", "schedd")
		return err
	}
	if _, err := c.Head.Exec(ctx, "condor_off", "-fast", "-daemon", "schedd"); err != nil {
		return err
	}
	return poll(ctx, readyPoll, func() (bool, error) {
		all, err := c.Head.Processes(ctx, "condor_schedd")
		return len(all) == 0, err
	})
}

func (c *condor) jobs(ctx context.Context) ([]string, error) {
	out, err := c.Head.Exec(ctx, "condor_q", "-allusers", "-af:j", "Owner", "JobStatus", "HoldReason")
	return nonEmptyLines(out), err
}

func (c *condor) fill(ctx context.Context, command string) (int, error) {
	// A claim can outlive a job that was removed just as it was matched. It would keep a core for many minutes.
	_, _ = c.Head.Exec(ctx, "condor_vacate", "-all", "-fast") // fails if it finds no slot to vacate
	// In a submit description, $(DOLLAR) is a dollar sign.
	arguments := `arguments="-c '` + strings.ReplaceAll(command, "$", "$(DOLLAR)") + `'"`
	_, err := c.Head.ExecAs(ctx, "bob", "condor_submit", "-file", "/dev/null", "executable=/bin/sh", "transfer_executable=false",
		"should_transfer_files=YES", "request_cpus=8", arguments, "-queue", fmt.Sprint(len(c.Nodes)))
	return 1, err
}

func (c *condor) remove(ctx context.Context, user string) error {
	_, err := c.Head.Exec(ctx, "sh", "-c", `[ -z "$(condor_q "$1" -af ClusterId)" ] || condor_rm "$1"`, "sh", user)
	return err
}

func (c *condor) logs(h *Host) []string {
	if h == c.Head {
		return []string{"/var/log/condor/MasterLog", "/var/log/condor/SchedLog", "/var/log/condor/ShadowLog"}
	}
	return []string{"/var/log/condor/StartLog"}
}
