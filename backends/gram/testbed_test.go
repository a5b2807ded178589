package gram_test

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/gram"
	"github.com/zorilla-grid/zorilla/backends/internal/gsi"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/gatekeeper"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
)

const awkward = "a\"b'c\\d $(HOME) `id` )(x=y)\n#$ -q no\n\\n\\c%s é\xff"

// A job receives its arguments and files unchanged, no process has the script in its environment, and the
// site removes the job after it has ended.
func TestJobGetsArgumentsAndFiles(t *testing.T) {
	t.Parallel()
	s := realSite(t, fork)
	l := s.open()
	spec := script(`printf '%s|' "$0" "$(cat file)" "$GAT_JOB" "$(grep -l GAT_SCRIPT= /proc/$$/environ /proc/$PPID/environ)"`)
	spec.Argv = append(spec.Argv, awkward)
	spec.Files = []gat.JobFile{{Name: "file", Mode: 0o600, Data: []byte("content")}}
	id := s.submit(l, spec)
	if len(gatekeeper.Jobs(t, s.host)) == 0 {
		t.Error("the site has no state files for the job")
	}
	s.await(l, id, gat.Done)
	if got, want := s.output(), fmt.Sprintf("%s|content|%s||", awkward, id); got != want {
		t.Errorf("the job printed %q, want %q", got, want)
	}
	s.awaitNoJobs()
	s.await(l, id, gat.Done)
	s.await(s.open(), id, gat.Unknown)

	spec.Resources.Native = []string{"no_such=1"}
	_, err := l.Submit(t.Context(), spec)
	s.wantIs(err, gram.Code(1))
	s.wantError(err, "native=")
}

func TestGatekeeperRefuses(t *testing.T) {
	t.Parallel()
	real := realSite(t, fork)
	for name, test := range map[string]func(*site){
		"not in the grid-mapfile": func(s *site) {
			s.ca.Install(s, s.Home, s.ca.Issue(s, "Mallory"))
			s.wantIs(s.refused(gat.Denied, "/O=Testbed/CN=Mallory", "grid-mapfile"), gram.Code(7))
		},
		"unknown job manager": func(s *site) {
			s.URL.Path = "/jobmanager-lsf"
			s.wantIs(s.refused(gat.NotFound, "jobmanager-lsf", "jobmanager-slurm"), gram.Code(93))
		},
		"authority not trusted by the site": func(s *site) {
			other := gatekeeper.NewCA(s, "other")
			other.Install(s, s.Home, other.Issue(s, gatekeeper.User))
			s.wantIs(s.refused(gat.Denied), gram.ErrRejected)
		},
		"another host's certificate": func(s *site) {
			s.URL.Host = real.host.Addr
			s.refused(gat.Denied, real.host.Addr, "host/plain")
		},
		"clock two hours ahead": func(s *site) {
			s.ahead = 2 * time.Hour
			s.refused(gat.Denied, "2h0m")
			s.useProxy(time.Hour)
			s.wantIs(s.refused(gat.Denied, "date -u"), gram.ErrRejected)
		},
		"clock two hours behind": func(s *site) {
			s.ahead = -2 * time.Hour
			s.open() // proxies that the backend creates are valid for long enough
			s.useProxy(time.Hour)
			s.wantIs(s.refused(gat.Denied, "date -u"), gram.ErrRejected)
		},
		"proxy about to expire": func(s *site) {
			s.useProxy(9 * time.Minute)
			_, err := s.open().Submit(s.Context(), script("true"))
			s.wantIs(err, gram.Code(131))
			s.wantError(err, "grid-proxy-init")
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, real.host.Name, "fork")
			s.ca = real.ca
			s.user = real.user
			s.Dial = real.Dial
			s.ca.Install(t, s.Home, s.user)
			test(s)
		})
	}
}

// lossy is a connection that loses all responses after a number of writes. A read waits for the response,
// discards it, and fails.
type lossy struct {
	net.Conn
	writes int
	lost   *int
}

func (c *lossy) Write(p []byte) (int, error) {
	c.writes--
	return c.Conn.Write(p)
}

func (c *lossy) Read(p []byte) (int, error) {
	if c.writes > 0 {
		return c.Conn.Read(p)
	}
	if n, _ := c.Conn.Read(p); n > 0 {
		*c.lost++
	}
	return 0, io.ErrUnexpectedEOF
}

// If the replies to a submission and to a commit are lost, only one job runs.
func TestLostRepliesRunOneJob(t *testing.T) {
	t.Parallel()
	s := realSite(t, fork)
	connections := 0
	lost := 0
	s.wrapConnections(func(c net.Conn) net.Conn {
		switch connections++; connections {
		case 2: // after the ping: two writes for TLS, two for the proxy, the request
			return &lossy{c, 5, &lost}
		case 4: // the commit of the second submission
			return &lossy{c, 3, &lost}
		}
		return c
	})
	l := s.open()
	ids, err := l.Submit(t.Context(), script("echo first"))
	if len(ids) > 0 || gat.ClassOf(err) != gat.Transient || len(gatekeeper.Jobs(t, s.host)) == 0 {
		t.Fatalf("got %q and %v; want no jobs, a transient error, and an uncommitted job at the site", ids, err)
	}
	s.await(l, s.submit(l, script("echo second")), gat.Done)
	if got := s.output(); got != "second" || lost != 2 {
		t.Errorf("jobs printed %q after %d lost replies; want the output of only the second job, after 2", got, lost)
	}
	t.Run("the site removes the uncommitted job", func(t *testing.T) {
		long.Require(t)
		<-time.After(290 * time.Second) // the site waits for the commit, and then equally long for the commit of the job's end
		s.TB = t
		s.awaitNoJobs()
		if got := s.output(); got != "second" {
			t.Errorf("jobs printed %q, want the output of only the second job", got)
		}
	})
}

func (s *site) awaitNoProcess(name string) {
	s.Helper()
	s.eventually(name+" has ended", func() bool {
		found, err := s.host.Processes(s.Context(), name)
		s.check(err)
		return len(found) == 0
	})
}

func (s *site) killManager() {
	s.sh("kill -9 $(cat $(find /var/lib/globus -name '*.pid'))")
	s.awaitNoProcess("globus-job-manager -conf")
}

func TestJobManagerDies(t *testing.T) {
	t.Parallel()
	s := realSite(t, fork)
	l := s.open()
	id := s.submit(l, script("echo started; exec sleep 1000"))
	s.await(l, id, gat.Running)
	s.output()
	s.killManager()
	s.await(l, id, gat.Running)

	later := s.open() // this login knows only the old job manager's port
	s.check(later.Cancel(t.Context(), id))
	s.await(later, id, gat.Cancelled)
	s.awaitNoProcess("sleep 1000")
	s.awaitNoJobs()
	s.await(s.open(), id, gat.Unknown)
	if got := s.output(); got != "started" {
		t.Errorf("the job printed %q, want it to start only once", got)
	}
}

// jobProxy returns the proxy certificate of the site's only job.
func (s *site) jobProxy() *x509.Certificate {
	s.Helper()
	file := []byte(s.sh("cat /home/alice/.globus/job/*/*/x509_user_proxy"))
	pair, err := tls.X509KeyPair(file, file)
	s.check(err)
	if !gsi.Limited([]*x509.Certificate{pair.Leaf}) || bytes.Equal(pair.Leaf.RawSubjectPublicKeyInfo, s.user.Cert.RawSubjectPublicKeyInfo) {
		s.Error("the job's proxy is not limited, or has the user's key")
	}
	return pair.Leaf
}

func TestProxyRenewed(t *testing.T) {
	t.Parallel()
	s := realSite(t, fork)
	s.ahead = -8 * time.Hour
	l := s.open()
	id := s.submit(l, script("exec sleep 1000"))
	before := s.jobProxy().NotAfter
	s.ahead = 0
	s.await(l, id, gat.Running)
	if after := s.jobProxy().NotAfter; after.Sub(before) < 7*time.Hour {
		t.Errorf("the job's proxy expired at %v before the renewal and at %v after it, want at least 7 hours later", before, after)
	}
}

func TestProxyExpiresWhileJobWaits(t *testing.T) {
	long.Require(t)
	t.Parallel()
	s := realSite(t, testbed.Slurm)
	free := s.grid.Clusters[0].Fill(t, time.Hour)
	s.useProxy(10*time.Minute + load.Stretch(5*time.Second)) // a job manager stops ten minutes before its proxy expires
	l := s.open()
	id := s.submit(l, script("echo started"))
	s.awaitNoProcess("globus-job-manager -conf")
	s.useProxy(-time.Second)
	_, err := l.Status(t.Context(), id)
	s.wantError(err, s.env["X509_USER_PROXY"], "grid-proxy-init")

	s.useProxy(12 * time.Hour)
	s.await(l, id, gat.Queued)
	if end := s.jobProxy().NotAfter; time.Until(end) < 11*time.Hour {
		t.Errorf("the job's proxy expires at %v, want at least 11 hours from now", end)
	}
	free()
	s.await(l, id, gat.Done)
	s.awaitNoJobs()
	if got := s.output(); got != "started" {
		t.Errorf("the job printed %q, want it to start only once", got)
	}
}

func TestFullDisk(t *testing.T) {
	t.Parallel()
	for _, dir := range []string{"/home/alice", "/var/lib/globus/gram_job_state", "/tmp"} {
		t.Run(dir, func(t *testing.T) {
			s := realSite(t, fork)
			limits := "size=4k,nr_inodes=2"
			if strings.HasSuffix(dir, "state") { // the job manager hangs if it can create empty files but cannot write to them
				long.Require(t)
				limits = "size=4k"
				s.backend = gram.NewWith(s.env, time.Now, 30*time.Second)
			}
			l := s.open()
			s.sh(fmt.Sprintf("mount -t tmpfs -o %s full %s && head -c 4096 /dev/zero >%[2]s/full", limits, dir))
			ids, err := l.Submit(t.Context(), script("true"))
			if s.wantError(err, gram.DiskFullHint); len(ids) > 0 {
				t.Errorf("Submit returned the jobs %q, want none", ids)
			}
		})
	}
}

func TestSchedulers(t *testing.T) {
	long.Require(t)
	t.Parallel()
	for system, queue := range map[testbed.System]string{testbed.Slurm: "batch", testbed.SGE: "all.q"} {
		t.Run(string(system), func(t *testing.T) {
			t.Parallel()
			s := realSite(t, system)
			l := s.open()
			spec := script(`printf '%s|' "$0" "$(hostname)" "$GAT_JOB" "$GAT_CORES" "$GAT_JOB_QUEUE" "$GAT_SCRIPT" "$GAT_LEFT"; exec sleep 1000`)
			spec.Argv = append(spec.Argv, awkward)
			spec.Resources = gat.Resources{Cores: 2, Queue: queue, Memory: 500 << 20, Walltime: 20 * time.Minute}
			running := s.submit(l, spec)
			s.await(l, running, gat.Running)
			want := fmt.Sprintf("%s|aster1|%s|2|%s||", awkward, running, queue)
			left, ok := strings.CutPrefix(s.output(), want)
			if t.Logf("seconds left: %s", left); !ok || len(left) != len("1200|") {
				t.Errorf("the job printed %q, want %q and the time left", s.output(), want)
			}
			waiting := s.submit(l, spec) // the first job occupies both cores
			s.killManager()
			s.await(l, waiting, gat.Queued)
			s.check(l.Cancel(t.Context(), waiting, running))
			s.eventually("the queue is empty", func() bool {
				jobs, err := s.grid.Clusters[0].Jobs(t.Context())
				return err == nil && len(jobs) == 0
			})

			spec.Resources.Queue = "nosuch"
			_, err := l.Submit(t.Context(), spec)
			if !errors.Is(err, gram.Code(17)) && !errors.Is(err, gram.Code(24)) {
				t.Errorf("a job for an unknown queue: got error %v, want GRAM code 17 or 24", err)
			}
			s.awaitNoJobs()
		})
	}
}

func TestConformance(t *testing.T) {
	long.Require(t)
	t.Parallel()
	s := realSite(t, fork)
	gattest.Test(t, gattest.Harness{
		Open: func(t testing.TB) gat.Login {
			own := *s
			own.TB = t
			return own.open()
		},
		Read:         func(name string) ([]byte, error) { return s.host.Exec(t.Context(), "cat", name) },
		Dir:          s.host.TempDir(t),
		Find:         gattest.Processes,
		Foreign:      "https://plain:1/1/2/",
		MaxStdin:     24 << 10,
		MissesStrays: true,
		NoExit:       true,
	})
}
