package testbed

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed/load"
)

// shared holds the farm and the clusters that the tests of this process share. It is a package-level
// variable so that each test package does not need its own.
var shared struct {
	sync.Mutex
	started bool
	farm    *Farm
	err     error
	grids   []*Grid             // each has one cluster
	idle    map[Spec][]*Cluster // clusters that no test is using
	failed  map[Spec]error      // the error of a failed start
}

// Shared returns the farm that all tests of this process share, and starts it on the first call. It skips
// or fails the test as [Require] does.
//
// Tests must leave the farm as they found it: they must restore any network that they cut, and must not
// kill a host. Leftovers cannot be attributed to a test, so a test that checks for them must not run in
// parallel with other tests on the same hosts.
//
// [Main] closes the farm. Without Main, the farm stops shortly after the process has exited.
func Shared(t testing.TB) *Farm {
	t.Helper()
	Require(t)
	shared.Lock()
	defer shared.Unlock()
	if !shared.started {
		shared.started = true
		// The farm outlives the test, so it must not use the test's context.
		shared.farm, shared.err = start(context.Background())
	}
	if shared.err != nil {
		t.Fatalf("start shared testbed: %v", shared.err)
	}
	return shared.farm
}

// SharedCluster returns a cluster with the given spec, in its own [Grid], for the test's exclusive use.
// When the test passes, the cluster is reused for a later test. The process therefore starts only as many
// clusters as there are concurrent tests. SharedCluster skips or fails the test as [Clusters] does.
//
// Tests must leave the cluster as they found it. They may kill a host if they start it again. The cluster
// of a failed test is closed.
func SharedCluster(t testing.TB, spec Spec) *Cluster {
	t.Helper()
	g, err := newGrid([]Spec{spec})
	if err != nil {
		t.Fatalf("start shared cluster: %v", err)
	}
	requirePBS(t, spec)
	g.requireCondor(t)
	require(t, g.packages()...)
	g.requireOAR(t)
	g.requireSlurm(t)
	c, err := takeCluster(spec, g)
	if err != nil {
		t.Fatalf("start shared cluster: %v", err)
	}
	t.Cleanup(func() {
		if !t.Failed() {
			shared.Lock()
			defer shared.Unlock()
			shared.idle[spec] = append(shared.idle[spec], c)
			return
		}
		c.grid.logSSHD(t)
		shared.Lock()
		shared.grids = slices.DeleteFunc(shared.grids, func(g *Grid) bool { return g == c.grid })
		shared.Unlock()
		if err := c.grid.Close(); err != nil {
			t.Errorf("close a cluster: %v", err)
		}
	})
	return c
}

// takeCluster returns an idle cluster. If there is none, it starts g and returns its cluster.
func takeCluster(spec Spec, g *Grid) (*Cluster, error) {
	if c, err := idleCluster(spec); c != nil || err != nil {
		return c, err
	}
	// The cluster outlives the test, so it must not use the test's context.
	err := g.start(context.Background())
	shared.Lock()
	defer shared.Unlock()
	if err != nil {
		shared.failed[spec] = err
		return nil, err
	}
	shared.grids = append(shared.grids, g)
	return g.Clusters[0], nil
}

// idleCluster returns a cluster that no test is using, or nil if there is none. If there is none and an
// earlier start with this spec failed, it returns that error.
func idleCluster(spec Spec) (*Cluster, error) {
	shared.Lock()
	defer shared.Unlock()
	if shared.idle == nil {
		shared.idle = make(map[Spec][]*Cluster)
		shared.failed = make(map[Spec]error)
	}
	idle := shared.idle[spec]
	if len(idle) == 0 {
		return nil, shared.failed[spec]
	}
	last := len(idle) - 1
	shared.idle[spec] = idle[:last]
	return idle[last], nil
}

// Main runs the tests of a package, and closes the shared farm and clusters. It returns the exit code,
// which is also non-zero if closing failed:
//
//	func TestMain(m *testing.M) { os.Exit(testbed.Main(m)) }
//
// It calls [load.Oversubscribe], because these tests mostly wait for daemons and timeouts.
func Main(m *testing.M) int {
	load.Oversubscribe()
	code := m.Run()
	if err := closeShared(); err != nil {
		fmt.Fprintln(os.Stderr, "close shared testbed:", err)
		code = max(code, 1)
	}
	return code
}

// closeShared closes the shared farm and clusters, if there are any. The next call of [Shared] or
// [SharedCluster] starts new ones.
func closeShared() error {
	shared.Lock()
	defer shared.Unlock()
	farm := shared.farm
	grids := shared.grids
	shared.started = false
	shared.farm = nil
	shared.err = nil
	shared.grids = nil
	shared.idle = nil
	shared.failed = nil
	var errs []error
	if farm != nil {
		errs = append(errs, farm.Close())
	}
	for _, g := range grids {
		errs = append(errs, g.Close())
	}
	return errors.Join(errs...)
}
