package gram_test

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/gram"
	"github.com/zorilla-grid/zorilla/backends/gram/gsi"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/gatekeeper"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
)

const awkward = "a\"b'c\\d $(HOME) `id` )(x=y)\n#$ -q no\n\\n\\c%s é\xff"

// A job gets its arguments and files unchanged, no process keeps the script, and the site
// forgets the job.
func TestJob(t *testing.T) {
	t.Parallel()
	s := realSite(t, fork)
	l := s.open()
	spec := script(`printf '%s|' "$0" "$(cat file)" "$GAT_JOB" "$(grep -l GAT_SCRIPT= /proc/$$/environ /proc/$PPID/environ)"`)
	spec.Argv = append(spec.Argv, awkward)
	spec.Files = []gat.JobFile{{Name: "file", Mode: 0o600, Data: []byte("content")}}
	id := s.submit(l, spec)
	if len(gatekeeper.Jobs(t, s.host)) == 0 {
		t.Error("the site keeps no state of the job")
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
	s.wantError(err, "GRAM error 1:", "native")
}

func TestGatekeeperRefuses(t *testing.T) {
	t.Parallel()
	real := realSite(t, fork)
	for name, test := range map[string]func(*site){
		"not in the grid-mapfile": func(s *site) {
			s.ca.Install(s, s.Home, s.ca.Issue(s, "Mallory"))
			s.refused(gat.Denied, "GRAM error 7:", `add "/O=Testbed/CN=Mallory" to its grid-mapfile`)
		},
		"unknown job manager": func(s *site) {
			s.URL.Path = "/jobmanager-lsf"
			s.refused(gat.NotFound, "GRAM error 93:", "jobmanager-lsf", "jobmanager-slurm")
		},
		"authority unknown there": func(s *site) {
			other := gatekeeper.NewCA(s, "other")
			other.Install(s, s.Home, other.Issue(s, gatekeeper.User))
			s.refused(gat.Denied, "may not trust your authority")
		},
		"another host's certificate": func(s *site) {
			s.URL.Host = real.host.Addr
			s.refused(gat.Denied, "certificate of another host", "host/plain")
		},
		"clock two hours ahead": func(s *site) {
			s.ahead = 2 * time.Hour
			s.refused(gat.Denied, "clock is about 2h0m ahead")
			s.useProxy(time.Hour)
			s.refused(gat.Denied, "clock differs")
		},
		"clock two hours behind": func(s *site) {
			s.ahead = -2 * time.Hour
			s.open() // our proxies last long enough
			s.useProxy(time.Hour)
			s.refused(gat.Denied, "clock differs")
		},
		"proxy about to expire": func(s *site) {
			s.useProxy(9 * time.Minute)
			_, err := s.open().Submit(s.Context(), script("true"))
			s.wantError(err, "GRAM error 131:", "grid-proxy-init")
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, real.host.Name, "fork")
			s.ca, s.user, s.Dial = real.ca, real.user, real.Dial
			s.ca.Install(t, s.Home, s.user)
			test(s)
		})
	}
}

// lossy loses what comes after so many writes. It waits for that first.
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

// The answers to a submission and to a commit are lost. One job runs.
func TestLostReplies(t *testing.T) {
	t.Parallel()
	s := realSite(t, fork)
	connections, lost := 0, 0
	s.wrapConnections(func(c net.Conn) net.Conn {
		switch connections++; connections {
		case 2: // after the ping: two writes for TLS, two for the proxy, the request
			return &lossy{c, 5, &lost}
		case 4: // after the second submission
			return &lossy{c, 3, &lost}
		}
		return c
	})
	l := s.open()
	ids, err := l.Submit(t.Context(), script("echo first"))
	if len(ids) > 0 || gat.ClassOf(err) != gat.Transient || len(gatekeeper.Jobs(t, s.host)) == 0 {
		t.Fatalf("got %q and %v; want a transient error about a job that the site has", ids, err)
	}
	s.await(l, s.submit(l, script("echo second")), gat.Done)
	if got := s.output(); got != "second" || lost != 2 {
		t.Errorf("jobs printed %q after %d lost answers, want the second job once after 2", got, lost)
	}
	t.Run("the site drops the first", func(t *testing.T) {
		long(t)
		<-time.After(290 * time.Second) // it waits for the commit, then as long for the commit of the end
		s.TB = t
		s.awaitNoJobs()
		if got := s.output(); got != "second" {
			t.Errorf("jobs printed %q", got)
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

	later := s.open() // it knows only the old port
	s.check(later.Cancel(t.Context(), id))
	s.await(later, id, gat.Cancelled)
	s.awaitNoProcess("sleep 1000")
	s.awaitNoJobs()
	s.await(s.open(), id, gat.Unknown)
	if got := s.output(); got != "started" {
		t.Errorf("the job printed %q, want one start", got)
	}
}

// jobProxy returns the proxy of the site's one job.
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
		t.Errorf("the job's proxy ended at %v, and eight hours later it ends at %v", before, after)
	}
}

func TestProxyExpiresWhileJobWaits(t *testing.T) {
	long(t)
	t.Parallel()
	s := realSite(t, testbed.Slurm)
	free := s.grid.Clusters[0].Fill(t, time.Hour)
	s.useProxy(10*time.Minute + load.Stretch(5*time.Second)) // a job manager stops ten minutes early
	l := s.open()
	id := s.submit(l, script("echo started"))
	s.awaitNoProcess("globus-job-manager -conf")
	s.useProxy(-time.Second)
	_, err := l.Status(t.Context(), id)
	s.wantError(err, "expired", "grid-proxy-init")

	s.useProxy(12 * time.Hour)
	s.await(l, id, gat.Queued)
	if end := s.jobProxy().NotAfter; time.Until(end) < 11*time.Hour {
		t.Errorf("the job's proxy ends at %v", end)
	}
	free()
	s.await(l, id, gat.Done)
	s.awaitNoJobs()
	if got := s.output(); got != "started" {
		t.Errorf("the job printed %q, want one start", got)
	}
}

func TestFullDisk(t *testing.T) {
	t.Parallel()
	for _, dir := range []string{"/home/alice", "/var/lib/globus/gram_job_state", "/tmp"} {
		t.Run(dir, func(t *testing.T) {
			s := realSite(t, fork)
			limits := "size=4k,nr_inodes=2"
			if strings.HasSuffix(dir, "state") { // with room for empty files the job manager hangs
				long(t)
				limits, s.backend = "size=4k", gram.NewWith(s.env, time.Now, 30*time.Second)
			}
			l := s.open()
			s.sh(fmt.Sprintf("mount -t tmpfs -o %s full %s && head -c 4096 /dev/zero >%[2]s/full", limits, dir))
			ids, err := l.Submit(t.Context(), script("true"))
			if s.wantError(err, "disk may be full"); len(ids) > 0 {
				t.Errorf("submitted %q", ids)
			}
		})
	}
}

func TestSchedulers(t *testing.T) {
	long(t)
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
			waiting := s.submit(l, spec) // the first one has both cores
			s.killManager()
			s.await(l, waiting, gat.Queued)
			s.check(l.Cancel(t.Context(), waiting, running))
			s.eventually("the queue is empty", func() bool {
				jobs, err := s.grid.Clusters[0].Jobs(t.Context())
				return err == nil && len(jobs) == 0
			})

			spec.Resources.Queue = "nosuch"
			_, err := l.Submit(t.Context(), spec)
			s.wantError(err, "the scheduler refused the job", "queue")
			s.awaitNoJobs()
		})
	}
}

func TestConformance(t *testing.T) {
	long(t)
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
