package testbed

import (
	"context"
	_ "embed"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// Paths of the OpenPBS installation, its daemons' state, and the setup script.
const (
	pbsRoot  = "/opt/pbs"
	pbsHome  = "/var/spool/pbs"
	pbsMaker = "/usr/local/sbin/make-pbs"

	// pbsLastQuery is the name prefix of empty files that qstat leaves in /tmp.
	pbsLastQuery = ".pbs_last_query_"
)

//go:embed pbs.sh
var pbsScript string

// pbs implements system for OpenPBS.
type pbs struct{ *Cluster }

// requirePBS skips the test if a spec needs OpenPBS and it is not installed. Debian has no package for it,
// so it cannot be installed automatically.
func requirePBS(t testing.TB, specs ...Spec) {
	t.Helper()
	for _, s := range specs {
		if s.System != PBS {
			continue
		}
		if _, err := os.Stat(pbsRoot + "/sbin/pbs_server"); err != nil {
			t.Skipf("OpenPBS is not in %s: build it from its source to run this test", pbsRoot)
		}
	}
}

func (p *pbs) packages() []string { return []string{"postgresql"} } // for the server's database

func (p *pbs) disks() []string { return []string{pbsHome} }

func (p *pbs) shares() []string { return nil }

func (p *pbs) prepare() error { return nil }

func (p *pbs) files(h *Host) []hostFile {
	head := 0
	node := 1
	if h == p.Head {
		head = 1
		node = 0
	}
	conf := fmt.Sprintf(`PBS_EXEC=%s
PBS_HOME=%s
PBS_SERVER=%s
PBS_START_SERVER=%d
PBS_START_SCHED=%[4]d
PBS_START_COMM=%[4]d
PBS_START_MOM=%d
PBS_SCP=/usr/bin/scp
`, pbsRoot, pbsHome, p.Head.Name, head, node)
	return []hostFile{
		{path: "/etc/pbs.conf", content: []byte(conf), mode: 0o644},
		{path: pbsMaker, content: []byte(pbsScript), mode: 0o700},
	}
}

func (p *pbs) start(ctx context.Context, h *Host) error {
	argv := []string{"sh", pbsMaker, p.Head.Name}
	for _, node := range p.Nodes {
		argv = append(argv, node.Name)
	}
	_, err := h.Exec(ctx, argv...)
	return err
}

func (p *pbs) ready(ctx context.Context) (bool, error) {
	out, err := p.Head.Exec(ctx, pbsRoot+"/bin/pbsnodes", "-a")
	return strings.Count(string(out), "\n     state = free\n") == len(p.Nodes), err
}

func (p *pbs) controller(ctx context.Context, run bool) error {
	if run {
		_, err := p.Head.Exec(ctx, pbsRoot+"/sbin/pbs_server")
		return err
	}
	if _, err := p.Head.Exec(ctx, pbsRoot+"/bin/qterm", "-t", "quick"); err != nil {
		return err
	}
	return poll(ctx, readyPoll, func() (bool, error) {
		all, err := p.Head.Processes(ctx, "pbs_server")
		return len(all) == 0, err
	})
}

func (p *pbs) jobs(ctx context.Context) ([]string, error) {
	out, err := p.Head.Exec(ctx, pbsRoot+"/bin/qstat", "-t")
	if err != nil {
		return nil, err
	}
	lines := nonEmptyLines(out)
	return lines[min(2, len(lines)):], nil // without the header
}

func (p *pbs) fill(ctx context.Context, command string) (int, error) {
	array := []string{"-J", fmt.Sprintf("1-%d", len(p.Nodes))}
	if len(p.Nodes) == 1 {
		array = nil // an array needs at least two tasks
	}
	_, err := p.Head.ExecAs(ctx, "bob", append([]string{"sh", "-c", `command=$1; shift
echo "exec sh -c '$command'" | ` + pbsRoot + `/bin/qsub -f -N fill -j oe -o localhost:/dev/null -l select=1:ncpus=2 "$@"`, "sh", command}, array...)...)
	return 1, err
}

func (p *pbs) remove(ctx context.Context, user string) error {
	_, err := p.Head.Exec(ctx, "sh", "-c", `cd `+pbsRoot+`/bin && jobs=$(./qselect -u "$1") && { [ -z "$jobs" ] || ./qdel $jobs; }`, "sh", user)
	return err
}

func (p *pbs) logs(h *Host) []string {
	of := "mom"
	if h == p.Head {
		of = "server"
	}
	return []string{fmt.Sprintf("%s/%s_logs/%s", pbsHome, of, time.Now().Format("20060102"))}
}
