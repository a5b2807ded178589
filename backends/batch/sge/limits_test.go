package sge_test

import (
	"errors"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/sge"
	"github.com/zorilla-grid/zorilla/backends/ssh"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat"
)

func TestJobLimits(t *testing.T) {
	t.Parallel()
	f, err := sge.Dialect().Facts("== load\n== queues\nqname all.q\n== config\nmax_u_jobs     7\nmaxujobs       2\n== end\n")
	if err != nil {
		t.Fatal(err)
	}
	q := f.Info.Queues[0]
	if q.MaxRunning != 2 || q.MaxSubmitted != 7 {
		t.Errorf("got %+v, want 2 running and 7 submitted jobs", q)
	}
}

func TestRealJobLimits(t *testing.T) {
	t.Parallel()
	c := testbed.SharedCluster(t, testbed.Spec{Name: "aster", System: testbed.SGE, Nodes: 1})
	out, err := c.Head.Exec(t.Context(), "sh", "-lec", `cd "$(mktemp -d)"
		qconf -ssconf | sed 's/^maxujobs .*/maxujobs 1/' >scheduler
		qconf -Msconf scheduler
		qconf -sconf | sed -e 1d -e 's/^max_u_jobs .*/max_u_jobs 2/' >global
		qconf -Mconf global
		rm -r "$PWD"`)
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	l, err := batch.New(sge.Dialect(), ssh.Backend{Agent: "none"}).Open(t.Context(), c.Target(t, "sge+ssh", c.Head))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	info, err := l.(gat.Describer).Describe(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	q := info.Queues[0]
	if q.MaxRunning != 1 || q.MaxSubmitted != 2 {
		t.Errorf("got %+v, want 1 running and 2 submitted jobs", q)
	}

	held := gat.Resources{Shape: gat.Single, Native: []string{"-h"}}
	ids, err := l.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/true"}, Count: 3, Resources: held})
	if len(ids) != 2 || !errors.Is(err, gat.ErrJobLimit) {
		t.Errorf("got the jobs %q and %v, want two jobs and ErrJobLimit", ids, err)
	}
	err = l.Cancel(t.Context(), ids...)
	if err != nil {
		t.Error(err)
	}
}
