package pbs_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/batchtest"
	"github.com/zorilla-grid/zorilla/backends/batch/pbs"
	"github.com/zorilla-grid/zorilla/backends/batch/sge"
	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
)

func recorded(t testing.TB, name string) string {
	t.Helper()
	return batchtest.Recorded(t, "testdata/23.06.txtar", name)
}

// listing returns the output of list.sh for the given output of qstat -f.
func listing(text string) string {
	var ids strings.Builder
	for line := range strings.Lines(text) {
		if id, ok := strings.CutPrefix(line, "Job Id: "); ok {
			ids.WriteString(id)
		}
	}
	return "== ids\n" + ids.String() + "== jobs\n" + text + "== gone\n== end\n"
}

func TestStates(t *testing.T) {
	t.Parallel()
	d := pbs.Dialect()
	never := gat.JobStatus{State: gat.Held, Exit: -1, Reason: "Can Never Run: Insufficient amount of resource: ncpus (R: 16 A: 4 T: 4)", Key: "cores"}
	held := gat.JobStatus{State: gat.Held, Exit: -1, Reason: "held (Hold_Types = u)"}
	for name, want := range map[string]map[gat.JobID]gat.JobStatus{
		"full":  {"1.pbs0": never, "2.pbs0": held, "4.pbs0": {State: gat.Running, Exit: -1}, "5[].pbs0": {}, "9999.pbs0": {}},
		"tasks": {"1.pbs0": never, "5[1].pbs0": {State: gat.Done}, "5[2].pbs0": {State: gat.Running, Exit: -1}, "5[].pbs0": {}, "8.pbs0": {State: gat.Running, Exit: -1}},
	} {
		text := recorded(t, name)
		l, err := d.States(listing(text))
		if err != nil {
			t.Fatal(err)
		}
		batchtest.Expect(t, l, want)
		if l.Names["2.pbs0"] != "held" {
			t.Errorf("names are %q", l.Names)
		}
		complete := strings.TrimSuffix(listing(text), "\n")
		for n := range len(complete) {
			if _, err := d.States(complete[:n]); err == nil {
				t.Errorf("%s: a listing truncated to %d bytes was accepted", name, n)
				break
			}
		}
	}
	if _, err := d.States("== ids\n7.pbs0\n== jobs\n== gone\n== end\n"); err == nil {
		t.Error("a listing was accepted although qstat omitted a job that qselect listed")
	}
	if l, err := d.States("== ids\n7.pbs0\n== jobs\n== gone\nqstat: 7.pbs0 Job has finished, use -x or -H to obtain historical job information\n== end\n"); err != nil || len(l.Jobs) > 0 {
		t.Errorf("job that ended between qselect and qstat: got %v, %v; want an empty listing", l, err)
	}
}

func TestHistory(t *testing.T) {
	t.Parallel()
	l, err := pbs.Dialect().Accounts(recorded(t, "history"))
	if err != nil {
		t.Fatal(err)
	}
	batchtest.Expect(t, l, map[gat.JobID]gat.JobStatus{
		"0.pbs0": {State: gat.Done},
		"3.pbs0": {State: gat.Failed, Exit: 7, Reason: "Job run at Sun Nov 22 at 11:45 on (p1:ncpus=1) and failed"},
		"4.pbs0": {State: gat.Failed, Exit: -1, Reason: "Job run at Sun Nov 22 at 11:45 on (p2:ncpus=1) and exceeded resource walltime", Exceeded: gat.TimeLimit},
		"9.pbs0": {State: gat.Cancelled, Exit: -1, Reason: "Not Running: Not enough free nodes available and terminated"},
	})
	l, err = pbs.Dialect().Accounts("Job Id: 7.pbs0\n    job_state = F\n    Exit_status = 265\n")
	if err != nil {
		t.Fatal(err)
	}
	batchtest.Expect(t, l, map[gat.JobID]gat.JobStatus{"7.pbs0": {State: gat.Failed, Exit: 137}})
	const stopped = "Not Running: Queue not started."
	l, err = pbs.Dialect().States(listing("Job Id: 62.pbs0\n    job_state = Q\n    queue = down\n    comment = " + stopped + "\n"))
	if err != nil {
		t.Fatal(err)
	}
	batchtest.Expect(t, l, map[gat.JobID]gat.JobStatus{"62.pbs0": {State: gat.Held, Exit: -1, Reason: stopped}})
}

// TestRefusals uses the messages and exit statuses of qsub in OpenPBS 23.06.06. Many statuses are above
// 128, like those of a killed command, but they are definite rejections.
func TestRefusals(t *testing.T) {
	t.Parallel()
	f := fake(t)
	l := f.Open(t)
	defer l.Close()
	spec := gat.JobSpec{Argv: []string{"/bin/true"}, Resources: gat.Resources{Queue: "workq", GPUs: 2, Constraint: "nope=1", Native: []string{"--qos=low"}}}
	for output, want := range map[string]struct {
		class gat.Class
		key   string
	}{
		"159\nqsub: Unauthorized Request \n":                                                    {gat.Invalid, "queue"},
		"173\nqsub: Queue is not enabled\n":                                                     {gat.Invalid, "queue"},
		"187\nqsub: Unknown resource: nope\n":                                                   {gat.Invalid, "constraint"},
		"187\nqsub: Unknown resource: ngpus\n":                                                  {gat.Invalid, "gpus"},
		"187\nqsub: Unknown resource Resource_List.nope\n":                                      {gat.Invalid, "native"},
		"38\nqsub: would exceed queue generic's per-user limit\n":                               {gat.Transient, ""},
		"198\nqsub: Maximum number of jobs already in queue\n":                                  {gat.Transient, ""},
		"194\nqsub: cannot access script file\n":                                                {gat.Permanent, ""},
		"2\nqsub: invalid option -- '-'\nusage: qsub [-a date_time]\n\t[-C directive_prefix]\n": {gat.Invalid, "native"},
	} {
		f.Write(t, "fault-qsub", output)
		ids, err := l.Submit(t.Context(), spec)
		if len(ids) > 0 || gat.ClassOf(err) != want.class || errors.Is(err, gat.ErrUnsure) || gat.KeyOf(err) != want.key {
			t.Errorf("%q: %v of class %v; want class %v and the key %q, without ErrUnsure", output, err, gat.ClassOf(err), want.class, want.key)
		}
		golden.Check(t, output, err)
	}
	f.Write(t, "fault-qsub", "137\n")
	if _, err := l.Submit(t.Context(), spec); !errors.Is(err, gat.ErrUnsure) {
		t.Errorf("killed qsub: got %v, want ErrUnsure", err)
	}
	spec.Resources.Inside = true
	if _, err := l.Submit(t.Context(), spec); gat.ClassOf(err) != gat.Invalid || !errors.Is(err, gat.ErrCannot) {
		t.Errorf("job with Resources.Inside: got %v, want ErrCannot of class invalid", err)
	}
}

// On a server without job history, a job that has left the queue is reported at once as ended, without an
// exit status. A job that this login did not submit remains unknown.
func TestNoHistory(t *testing.T) {
	t.Parallel()
	f := fake(t)
	f.Write(t, "no-history", "")
	l := f.Open(t)
	defer l.Close()
	ids, err := l.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/false"}})
	if err != nil {
		t.Fatal(err)
	}
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(30 * time.Second); ; <-tick.C {
		all, err := l.Status(t.Context(), ids[0], "9999.pbs0")
		if err != nil {
			t.Fatal(err)
		}
		if all[1].State != gat.Unknown {
			t.Fatalf("status of a nonexistent job = %v, want unknown", all[1])
		}
		if st := all[0]; st.State.Final() {
			if st.State != gat.Failed || st.Exit != -1 || st.Reason == "" {
				t.Errorf("status = %v, want failed with a reason and no exit status", st)
			}
			return
		} else if st.State == gat.Unknown || time.Now().After(deadline) {
			t.Fatalf("the job is %v", st)
		}
	}
}

func TestSubmission(t *testing.T) {
	t.Parallel()
	d := pbs.Dialect()
	argv, err := d.Submit(&batch.Job{Name: "n", Count: 3, Spec: gat.JobSpec{Resources: gat.Resources{Nodes: 2, Cores: 4, GPUs: 1, Memory: 1 << 30, Walltime: 90 * time.Minute, Queue: "q", Account: "a", Constraint: "arch=x", Exclusive: true, Native: []string{"-W x=y"}}}})
	want := "qsub -f -N n -S /bin/sh -o localhost:/dev/null -e localhost:/dev/null -j oe -J 1-3 -l select=2:ncpus=4:ngpus=1:mem=1024mb:arch=x -l place=scatter:exclhost -l walltime=01:30:00 -q q -A a -W x=y"
	if got := strings.Join(argv, " "); err != nil || got != want {
		t.Errorf("submit is\n%s, want\n%s (%v)", got, want, err)
	}
	long := strings.Repeat("x", 300)
	if got := d.JobName(long); len(got) != 230 || d.JobName(long+"y") == got {
		t.Errorf("a long name becomes %q", got)
	}
	old := &batch.Facts{Info: gat.QueueInfo{Version: "11.3.0"}}
	if argv, _ := d.Submit(&batch.Job{Name: "zorilla-0123456789", Count: 1, Spec: gat.JobSpec{Resources: gat.Resources{Nodes: 1}}, Facts: old}); argv[2] != "zorilla-0123456" || slices.Contains(argv, "-f") {
		t.Errorf("an old version gets the name %q", argv[2])
	}
	for out, want := range map[string][]gat.JobID{"banner\n3.pbs0\n": {"3.pbs0"}, "12345\n": nil, "v1.2.3 of the site\n": nil} {
		if got := d.IDs(out, &batch.Job{Count: 1}); !slices.Equal(got, want) {
			t.Errorf("%q gives %q, want %q", out, got, want)
		}
	}
}

// Torque, whose commands have the same names, is detected and rejected.
func TestTorque(t *testing.T) {
	t.Parallel()
	if _, err := pbs.Dialect().Facts("== version\nVersion: 6.1.2\n== server\n== queues\n== end\n"); gat.ClassOf(err) != gat.Invalid || !strings.Contains(err.Error(), "Torque") {
		t.Errorf("Torque: %v", err)
	}
}

// The PBS and Grid Engine dialects each detect the other scheduler, and suggest its URL prefix.
func TestOtherSystem(t *testing.T) {
	t.Parallel()
	for want, f := range map[string]*batchtest.Fake{
		"sge+": batchtest.SGE(t, pbs.Dialect(), local.Backend{}),
		"pbs+": batchtest.PBS(t, sge.Dialect(), local.Backend{}),
	} {
		l := f.Open(t)
		defer l.Close()
		_, err := l.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/true"}})
		if gat.ClassOf(err) != gat.Invalid {
			t.Errorf("another system: %v, want class invalid", err)
		}
		golden.Check(t, want, err)
	}
}

func TestFacts(t *testing.T) {
	t.Parallel()
	f := fake(t)
	l := f.Open(t)
	defer l.Close()
	got, err := l.(gat.Describer).Describe(t.Context())
	want := gat.QueueInfo{Scheduler: "PBS", Version: "23.06.06", Nodes: []string{"p1", "p2"}, Queues: []gat.QueueState{
		{Name: "workq", Default: true, MaxWalltime: 24 * time.Hour, Nodes: 2, FreeSlots: 1, Slots: 4, NodeCores: 2, NodeMemory: 24105 << 20, State: "started", Usable: true, General: true},
		{Name: "closed", Nodes: 2, FreeSlots: 1, Slots: 4, NodeCores: 2, NodeMemory: 24105 << 20, State: "disabled"},
	}}
	for i := range want.Queues {
		want.Queues[i].Sizes = []gat.NodeSize{{Cores: 2, Memory: 24105 << 20}, {Cores: 2, Memory: 4 << 30}}
	}
	if len(got.Queues) == 2 {
		golden.Check(t, "disabled queue", got.Queues[1].Why)
		got.Queues[1].Why = ""
	}
	if diff := cmp.Diff(want, got); diff != "" || err != nil {
		t.Error(err, diff)
	}
}

// PBS would accept these jobs, and never start them.
func TestLargerThanAnyNode(t *testing.T) {
	t.Parallel()
	l := fake(t).Open(t)
	defer l.Close()
	for key, r := range map[string]gat.Resources{"cores": {Cores: 3}, "memory": {Memory: 24 << 30}} {
		_, err := l.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/true"}, Resources: r})
		if gat.ClassOf(err) != gat.Invalid || gat.KeyOf(err) != key {
			t.Errorf("%+v: got %v, want an invalid value of %s", r, err, key)
		}
	}
}

// For any input, the parsers return an error or valid job IDs.
func FuzzParsers(f *testing.F) {
	for _, name := range []string{"full", "tasks", "history"} {
		f.Add(listing(recorded(f, name)))
	}
	f.Add("== version\npbs_version = 23.06.06\n== server\nServer: pbs0\n    default_queue = workq\n== queues\nQueue: workq\n    enabled = True\n== nodes\np1\nstate free\n== groups\n== end\n")
	f.Fuzz(func(t *testing.T, text string) { batchtest.Parse(t, pbs.Dialect(), text) })
}
