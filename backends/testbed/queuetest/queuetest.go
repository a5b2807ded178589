package queuetest

import (
	"cmp"
	"context"
	"crypto/rand"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/load"
	"github.com/zorilla-grid/zorilla/gat"
)

const (
	// waitTimeout is how long a test waits for an expected event.
	waitTimeout = 60 * time.Second
	// pollInterval is the interval at which the scheduler is polled.
	pollInterval = 300 * time.Millisecond
)

// Harness describes a cluster and the backend to test on it.
type Harness struct {
	// Cluster must have a directory that its hosts share.
	Cluster *testbed.Cluster
	// MoreClusters is the number of additional clusters with the same spec that [Test] uses to run tests
	// in parallel.
	MoreClusters int
	// Backend serves Scheme.
	Backend gat.Backend
	Scheme  string

	// Submit, Status and Cancel are the names of the scheduler's commands. If one is empty, the tests that
	// replace it with a faulty script are skipped.
	Submit, Status, Cancel string

	// PollEvery replaces the suite's short poll interval, for a scheduler whose status command is expensive.
	PollEvery time.Duration

	// Listing is shell code that prints everything that the scheduler shows about the jobs of all users.
	// [Conformance] runs it as a second user. It is required unless Blocks is set.
	Listing string

	// Foreign is a well-formed ID of a job that does not exist.
	Foreign gat.JobID

	// Refused lists, by name, requests that Submit must reject on this cluster.
	Refused map[string]Refusal
	// Waiting lists, by name, requests that the scheduler accepts but never starts.
	Waiting map[string]Refusal

	// Warned is a request for a job to which the scheduler sends a warning signal. The signal comes within
	// a few seconds or, if Warn is set, after that shell command has run on the head node with the job's
	// ID as its argument. If Warned is nil, the test is skipped.
	Warned *gat.Resources
	Warn   string

	// Dead lists the states that a job may have after its node has crashed.
	Dead []gat.State
	// SlowDeath means that the scheduler needs minutes to detect a crashed node, and cannot cancel the
	// node's job until then. The test for a crashed node is skipped.
	SlowDeath bool

	// NoMulti, NoInside and NoFiles mark features that the dialect lacks.
	NoMulti, NoInside, NoFiles bool
	// Database means that the scheduler's commands use its database directly, so they work without the
	// controller. The tests that stop the controller or the head node are skipped.
	Database bool
	// FilesOnFirstNode means that a job's files reach only its first node on this cluster.
	FilesOnFirstNode bool
	// Blocks means that the submit command runs as long as the job, needs the home directory, and gives no
	// information to jobs or users. The tests of those features are skipped.
	Blocks bool
}

// Refusal is a request that must not run, and a substring that its error or pending reason must contain.
type Refusal struct {
	Request   gat.Resources
	Substring string
}

// Test runs the whole suite on the backend.
func Test(t *testing.T, h Harness) {
	type test struct {
		name string
		run  func(*site)
		skip bool // the dialect or the cluster lacks the feature
	}

	tests := []test{
		{"job environment", testEnvironment, false},
		{"files", testFiles, h.NoFiles},
		{"several nodes", testNodes, h.NoMulti},
		{"inside", testInside, h.NoInside},
		{"signals", testWarning, h.Warned == nil},
		{"names", testNames, false},
		{"refused", testRefused, len(h.Refused) == 0},
		{"waiting", testWaiting, len(h.Waiting) == 0},
		{"full cluster", testFull, false},
		{"banners", testBanners, h.Submit == ""},
		{"garbage", testGarbage, h.Status == ""},
		{"cancel refused", testCancelRefused, h.Cancel == ""},
		{"startup files", testStartupFiles, h.Blocks},
		{"quota", testQuota, h.Blocks},
		{"many", testMany, h.Blocks},
		{"description", testDescription, false},
		{"no controller", testController, h.Blocks || h.Database},
		{"head reboots", testReboot, h.Blocks || h.Database},
		{"node dies", testDeadNode, h.Blocks || h.SlowDeath},
	}

	tests = slices.DeleteFunc(tests, func(c test) bool { return c.skip })
	next := make(chan test, len(tests))
	for _, c := range slices.Backward(tests) { // the slowest tests first
		next <- c
	}
	close(next)

	// The tests mostly wait for the scheduler, so they are spread over several clusters.
	clusters := []*testbed.Cluster{h.Cluster}
	for range h.MoreClusters {
		clusters = append(clusters, testbed.SharedCluster(t, h.Cluster.Spec))
	}

	var wg sync.WaitGroup
	for _, cluster := range clusters {
		h := h
		h.Cluster = cluster
		wg.Go(func() {
			for c := range next {
				if !t.Run(c.name, func(t *testing.T) {
					s := h.site(t)
					c.run(s)
					s.login.Close()
					h.Cluster.NoLeftovers(t)
				}) {
					return // a failed test may have left the cluster broken
				}
			}
		})
	}
	wg.Wait()
}

// site holds the login and the state of one test.
type site struct {
	*testing.T
	Harness
	login gat.Login
	ctx   context.Context
}

func (h Harness) site(t *testing.T) *site {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*waitTimeout)
	t.Cleanup(cancel)
	s := &site{T: t, Harness: h, ctx: ctx}
	s.login = s.open()
	return s
}

// open returns a new login to the head node.
func (s *site) open() gat.Login {
	s.Helper()
	target := s.Cluster.Target(s.T, s.Scheme, s.Cluster.Head)
	target.PollEvery = cmp.Or(s.PollEvery, pollInterval)
	l, err := s.Backend.Open(s.ctx, target)
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { l.Close() })
	return l
}

// script returns a job that runs a shell script, and the path of its output file in the shared directory.
func (s *site) script(text string) (spec gat.JobSpec, out string) {
	out = path.Join(s.Cluster.SharedDir(), "out-"+rand.Text())
	return gat.JobSpec{Name: "queuetest", Argv: []string{"/bin/sh", "-c", text}, Stderr: out}, out
}

// sleeper returns a job that sleeps for a long time.
func (s *site) sleeper() gat.JobSpec {
	return gat.JobSpec{Name: "queuetest", Argv: []string{"/bin/sleep", "1009"}}
}

func (s *site) submit(spec gat.JobSpec) []gat.JobID {
	s.Helper()
	ids, err := s.login.Submit(s.ctx, spec)
	s.Cleanup(func() { // uses a new login, because the test's login may be closed by then
		if l, err := s.Backend.Open(context.Background(), s.target()); err == nil {
			_ = l.Cancel(context.Background(), ids...)
			l.Close()
		}
	})
	if err != nil {
		s.Fatalf("submit: %v", err)
	}
	if len(ids) != max(spec.Count, 1) {
		s.Fatalf("Submit returned %d IDs, want %d", len(ids), max(spec.Count, 1))
	}
	return ids
}

func (s *site) target() gat.Target { return s.Cluster.Target(s.T, s.Scheme, s.Cluster.Head) }

// until polls the jobs' states until ok accepts all of them. It retries after a Transient error, and fails
// the test after any other error.
func (s *site) until(what string, ids []gat.JobID, ok func(gat.JobStatus) bool) []gat.JobStatus {
	s.Helper()
	deadline := time.Now().Add(load.Stretch(waitTimeout))
	var all []gat.JobStatus
	for {
		now, err := s.login.Status(s.ctx, ids...)
		switch {
		case err == nil:
			all = now
			if !slices.ContainsFunc(all, func(st gat.JobStatus) bool { return !ok(st) }) {
				return all
			}
		case gat.ClassOf(err) != gat.Transient:
			s.Fatalf("status: %v", err)
		}
		if time.Now().After(deadline) {
			s.Fatalf("%s: still not true after %v: %v (%v)", what, waitTimeout, all, err)
		}
		s.wait(pollInterval)
	}
}

func (s *site) runs(ids []gat.JobID) {
	s.Helper()
	s.until("the jobs run", ids, func(st gat.JobStatus) bool {
		if st.State.Final() {
			s.Fatalf("job %s is %v: %s", st.ID, st.State, st.Reason)
		}
		return st.State == gat.Running
	})
}

func (s *site) ends(ids []gat.JobID) []gat.JobStatus {
	s.Helper()
	return s.until("the jobs end", ids, func(st gat.JobStatus) bool {
		return st.State.Final() || st.State == gat.Unknown
	})
}

// done waits for the jobs to end, and checks that they succeeded.
func (s *site) done(ids []gat.JobID) {
	s.Helper()
	for _, st := range s.ends(ids) {
		if st.State != gat.Done && st.State != gat.Unknown {
			s.Errorf("job %s is %v, exit %d: %s", st.ID, st.State, st.Exit, st.Reason)
		}
	}
}

func (s *site) cancel(ids []gat.JobID) {
	s.Helper()
	if err := s.login.Cancel(s.ctx, ids...); err != nil {
		s.Fatalf("cancel: %v", err)
	}
	for _, st := range s.ends(ids) {
		if st.State == gat.Done {
			s.Errorf("a cancelled job is %v", st)
		}
	}
}

// wait waits for d. It fails the test if the test's context ends first.
func (s *site) wait(d time.Duration) {
	s.Helper()
	select {
	case <-time.After(d):
	case <-s.ctx.Done():
		s.Fatal(s.ctx.Err())
	}
}

// sh runs a script as the user on the head node, without using the login.
func (s *site) sh(text string) string {
	s.Helper()
	out, err := s.Cluster.Head.ExecAs(s.ctx, s.Cluster.Head.User, "sh", "-c", text)
	if err != nil {
		s.Fatal(err)
	}
	return strings.TrimSpace(string(out))
}

// read waits until a job's output file contains text. It removes the file and returns its contents.
func (s *site) read(file, text string) string {
	s.Helper()
	out := s.await(file, text)
	s.sh("rm -f " + file)
	return out
}

// await is like read, but does not remove the file.
func (s *site) await(file, text string) string {
	s.Helper()
	for deadline := time.Now().Add(load.Stretch(waitTimeout)); ; {
		out := s.sh("cat " + file + " 2>/dev/null || true")
		if strings.Contains(out, text) {
			return out
		}
		if time.Now().After(deadline) {
			s.Fatalf("%s contains %q, want it to contain %q", file, out, text)
		}
		s.wait(100 * time.Millisecond)
	}
}

// refused fails the test unless err has the class and contains the substring.
func (s *site) refused(err error, class gat.Class, substring, of string) {
	s.Helper()
	switch {
	case err == nil:
		s.Errorf("%s: no error, want one of class %v", of, class)
	case gat.ClassOf(err) != class || !strings.Contains(err.Error(), substring):
		s.Errorf("%s: error of class %v: %v; want class %v and %q", of, gat.ClassOf(err), err, class, substring)
	}
}
