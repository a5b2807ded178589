package arc_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/arc"
	"github.com/zorilla-grid/zorilla/backends/internal/rest"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/arcce"
	"github.com/zorilla-grid/zorilla/backends/testbed/gatekeeper"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
)

func TestMain(m *testing.M) { os.Exit(testbed.Main(m)) }

// stateTimeout is the timeout for a change of a job's state. The CE updates states once a minute.
const stateTimeout = 6 * time.Minute

// A realSite is a real CE and a user who may submit jobs to it.
type realSite struct {
	*arcce.CE
	target gat.Target
}

// TestRealCE shares one CE of each version among its subtests, because a CE is slow to start.
func TestRealCE(t *testing.T) {
	arcce.Each(t, func(t *testing.T, g *testbed.Grid, ce *arcce.CE) {
		s := realSite{ce, gat.Target{Site: "grid", URL: &url.URL{Scheme: "arc", Host: arcce.Name}, Home: t.TempDir(), Dial: g.Dial}}
		ce.CA.Install(t, s.target.Home, ce.CA.Issue(t, gatekeeper.User))
		t.Run("restart", s.testRestart)
		t.Run("parallel", func(t *testing.T) {
			for name, test := range map[string]func(*testing.T){
				"conformance":   s.testConformance,
				"token":         s.testToken,
				"refusals":      s.testRefusals,
				"lost response": s.testLostResponse,
				"abandoned":     s.testAbandoned,
			} {
				t.Run(name, func(t *testing.T) {
					t.Parallel()
					test(t)
				})
			}
		})
		empty := func() bool { return len(ce.Jobs(t)) == 0 }
		eventually(t, "the CE has removed all jobs", empty)
		t.Run("quota", s.testQuota)
		eventually(t, "the CE has removed all jobs", empty)
	})
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), stateTimeout)
	defer cancel()
	for !holds() {
		if !backoff.Sleep(ctx, 2*time.Second) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

func awaitEnd(t *testing.T, l gat.Login, id gat.JobID) (st gat.JobStatus) {
	t.Helper()
	eventually(t, "the job ends", func() bool {
		st = status(t, l, id)
		return st.State.Final()
	})
	return st
}

// paced delays status queries, because the conformance suite would otherwise overload the CE.
type paced struct{ gat.Login }

func (l paced) Status(ctx context.Context, ids ...gat.JobID) ([]gat.JobStatus, error) {
	backoff.Sleep(ctx, 2*time.Second)
	return l.Login.Status(ctx, ids...)
}

func (s realSite) testConformance(t *testing.T) {
	gattest.Test(t, gattest.Harness{
		Open:    func(t testing.TB) gat.Login { return paced{open(t, nil, s.target)} },
		Dir:     s.TempDir(t),
		Timeout: stateTimeout,
		Read:    func(path string) ([]byte, error) { return s.Exec(t.Context(), "cat", path) },
		Find: func(text string) []string {
			backoff.Sleep(t.Context(), time.Second)
			return gattest.Processes(text)
		},
	})
}

// A user with only a token runs a job, and the CE understands its resources.
func (s realSite) testToken(t *testing.T) {
	l := open(t, map[string]string{"BEARER_TOKEN": s.Token(t, time.Now().Add(time.Hour))}, s.target)
	info, err := l.(gat.Describer).Describe(t.Context())
	if err != nil || len(info.Queues) != 1 || info.Queues[0].Name != "fork" || !info.Queues[0].Usable {
		t.Errorf("Describe = %+v, %v; want the usable queue fork", info, err)
	}
	spec := gat.JobSpec{
		Argv:      []string{"/bin/sh", "-c", `echo $GAT_JOB; exit 7`},
		Stderr:    s.TempDir(t) + "/out",
		Resources: gat.Resources{Cores: 2, Memory: 4 << 30, Disk: 100 << 20, Walltime: 10 * time.Minute, Queue: "fork", Exclusive: true},
	}
	id := submit(t, l, spec)
	parsed := s.Run(t, `cat $(grep -rlE "^(joboption_gridid|globalid)=.*$1" /var/spool/arc/jobstatus)`, string(id))
	for _, want := range []string{"walltime=600", "count=2", "countpernode=2", "memory=2048", "exclusivenode=true", "disk=100"} {
		if !strings.Contains(parsed, want+"\n") {
			t.Errorf("the CE's record of the job lacks %s:\n%s", want, parsed)
		}
	}
	if st := awaitEnd(t, l, id); st.State != gat.Failed || st.Exit != 7 {
		t.Errorf("got %+v, want a failure with exit status 7", st)
	}
	if got := s.Run(t, `cat "$1"`, spec.Stderr); got != string(id)+"\n" {
		t.Errorf("GAT_JOB is %q, want %q", got, id)
	}
}

func (s realSite) testRefusals(t *testing.T) {
	_, err := open(t, nil, s.target).Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/true"}, Resources: gat.Resources{Queue: "nowhere"}})
	if gat.ClassOf(err) != gat.Invalid || gat.KeyOf(err) != "queue" {
		t.Errorf("unknown queue: got error %v, want class Invalid and the key queue", err)
	}
	forged := s.Token(t, time.Now().Add(time.Hour))
	forged = forged[:len(forged)-10] + "AAAAAAAAAA"
	gattest.Refused(t, arc.NewWith(map[string]string{"BEARER_TOKEN": forged}), s.target, gat.Denied, "BEARER_TOKEN")

	stranger := s.target
	stranger.Home = t.TempDir()
	s.CA.Install(t, stranger.Home, s.CA.Issue(t, "Mallory"))
	gattest.Refused(t, arc.NewWith(nil), stranger, gat.Denied, "/O=Testbed/CN=Mallory")
}

func (s realSite) testRestart(t *testing.T) {
	l := open(t, nil, s.target)
	id := submit(t, l, gat.JobSpec{Argv: []string{"/bin/sleep", "1000"}})
	s.RestartAPI(t, func() {
		if _, err := l.Status(t.Context(), id); gat.ClassOf(err) != gat.Transient {
			t.Errorf("status while the CE is down: got error %v, want class Transient", err)
		}
	})
	if st := status(t, l, id); st.State != gat.Queued && st.State != gat.Running {
		t.Errorf("after the restart the job is %v", st.State)
	}
	if err := l.Cancel(t.Context(), id); err != nil {
		t.Error(err)
	}
}

// A job that exceeds the user's quota is accepted. It waits, and can be cancelled.
func (s realSite) testQuota(t *testing.T) {
	s.LimitJobsPerUser(t, 1)
	l := open(t, nil, s.target)
	spec := gat.JobSpec{Argv: []string{"/bin/sleep", "1000"}}
	first := submit(t, l, spec)
	eventually(t, "the first job runs", func() bool { return status(t, l, first).State == gat.Running })
	second := submit(t, l, spec)
	s.Await(t, stateTimeout, `grep -rq 'per DN limit' /var/spool/arc/jobstatus`)
	if st := status(t, l, second); st.State != gat.Queued {
		t.Errorf("the second job is %+v, want it queued", st)
	}
	if err := l.Cancel(t.Context(), first, second); err != nil {
		t.Error(err)
	}
}

// The CE removes the files of an ended job, including its script, even if no client cleans the job.
func (s realSite) testAbandoned(t *testing.T) {
	l := open(t, nil, s.target)
	id := submit(t, l, gat.JobSpec{Argv: []string{"/bin/sh", "-c", "echo data >file"}})
	const filesLeft = `cd /var/spool/arc; grep -qs FINISHED jobstatus/finished/*$1.status || echo running; find sessiondir/$1 -type f`
	eventually(t, "the job has ended and its files are gone", func() bool { return s.Run(t, filesLeft, string(id)) == "" })
	awaitEnd(t, l, id)
}

// lossy is a connection that loses the next response once lose is set.
type lossy struct {
	net.Conn
	lose *atomic.Bool
}

func (c lossy) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 && c.lose.Swap(false) {
		return 0, io.ErrUnexpectedEOF
	}
	return n, err
}

// A job whose ID was lost never runs, and can be found and removed.
func (s realSite) testLostResponse(t *testing.T) {
	var lose atomic.Bool
	target := s.target
	target.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := s.target.Dial(ctx, network, address)
		return lossy{conn, &lose}, err
	}
	l := open(t, nil, target) // leaves an idle connection for the next request
	spec := gat.JobSpec{Name: "lost", Argv: []string{"/bin/echo", "ran"}, Stderr: s.TempDir(t) + "/out"}
	lose.Store(true)
	if ids, err := l.Submit(t.Context(), spec); len(ids) > 0 || !errors.Is(err, rest.ErrLost) {
		t.Fatalf("Submit = %q, %v; want no job and a lost response", ids, err)
	}
	id := submit(t, l, spec)
	found, err := l.(gat.Finder).Find(t.Context(), spec.Name, time.Time{})
	if err != nil || len(found) != 2 {
		t.Fatalf("Find = %+v, %v; want both jobs", found, err)
	}
	awaitEnd(t, l, id)
	if got := s.Run(t, `cat "$1"`, spec.Stderr); got != "ran\n" {
		t.Errorf("the jobs printed %q, want the output of one job", got)
	}
	found, err = open(t, nil, s.target).(gat.Finder).Find(t.Context(), spec.Name, time.Time{})
	if err != nil || len(found) != 1 || found[0].State != gat.Queued {
		t.Fatalf("Find = %+v, %v; want one queued job", found, err)
	}
	if err := l.Cancel(t.Context(), found[0].ID); err != nil {
		t.Fatal(err)
	}
	if st := awaitEnd(t, l, found[0].ID); st.State != gat.Cancelled {
		t.Errorf("the cancelled job is %v", st.State)
	}
}
