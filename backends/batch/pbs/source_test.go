package pbs_test

// These tests compare the dialect with the source and the manual pages of OpenPBS, at its commit cd7ab5ed.
// The files that they cite are below its src and doc.

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/batchtest"
	"github.com/zorilla-grid/zorilla/backends/batch/pbs"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

// described returns the output of qstat -f for one job.
func described(id string, attributes ...string) string {
	return "Job Id: " + id + "\n    " + strings.Join(attributes, "\n    ") + "\n\n"
}

// statusOf returns the status of a job with the given attributes.
func statusOf(t *testing.T, attributes ...string) gat.JobStatus {
	t.Helper()
	l, err := pbs.Dialect().Accounts(described("5[1].s", attributes...))
	if err != nil {
		t.Fatal(err)
	}
	return l.Jobs["5[1].s"]
}

// expand_remaining_subjob in lib/Libifl/dec_reply.c describes each waiting task with the array's attributes and the state Q,
// even if the array is held. server/req_runjob.c holds a whole array if one task fails to start too often.
func TestTasksOfHeldArray(t *testing.T) {
	t.Parallel()
	skip.UnlessLinux(t, "the status script uses its tools")
	const failed = "Job Array Held, too many failed attempts to run subjob 6[1].s"
	text := described("5[1].s", "job_state = Q", "Hold_Types = u") +
		described("6[2].s", "job_state = Q", "Hold_Types = s", "comment = "+failed) +
		described("7[1].s", "job_state = Q", "Hold_Types = n") +
		described("8.s", "job_state = R", "Hold_Types = u")

	d := pbs.Dialect()
	l, err := d.States(listing(text))
	if err != nil {
		t.Fatal(err)
	}
	batchtest.Expect(t, l, map[gat.JobID]gat.JobStatus{
		"5[1].s": {State: gat.Held, Exit: -1, Reason: l.Jobs["5[1].s"].Reason},
		"6[2].s": {State: gat.Held, Exit: -1, Reason: failed},
		"7[1].s": {State: gat.Queued, Exit: -1},
		"8.s":    {State: gat.Running, Exit: -1},
	})

	commands := "qselect() { echo 8.s; }; qstat() { cat <<'END'\n" + text + "END\n}\n"
	out, err := exec.Command("/bin/sh", "-c", commands+d.Growing.Status).Output()
	if want := "5[1].s held\n6[2].s held\n7[1].s queued\n8.s running\n"; string(out) != want || err != nil {
		t.Errorf("the hub's script printed %q, %v; want %q", out, err, want)
	}
}

// status_subjob in server/stat_job.c describes a task that the server has forgotten with the array's attributes and one of these
// comments. update_sj_parent in server/array_func.c sets the array's Exit_status whenever any task ends.
func TestForgottenTask(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		comment, exit string
		want          gat.State
	}{
		{"Subjob finished", "Exit_status = 0", gat.Failed},
		{"Subjob finished", "Exit_status = 1", gat.Failed},
		{"Subjob failed", "Exit_status = 0", gat.Failed},
		{"Subjob terminated", "Exit_status = 0", gat.Cancelled},
		{"Subjob finished", "", gat.Cancelled}, // no task has ever run
	} {
		st := statusOf(t, "job_state = X", "comment = "+c.comment, c.exit)
		if st.State != c.want || st.Exit != -1 {
			t.Errorf("got %v, want %+v without an exit status", st, c)
		}
	}
}

// track_history_job in server/req_track.c leaves a moved job in the state M, and changes only its comment when it ends.
func TestMovedJob(t *testing.T) {
	t.Parallel()
	for comment, want := range map[string]gat.State{`Job has been moved to "other"`: gat.Queued, `Job finished at "other"`: gat.Failed} {
		if st := statusOf(t, "job_state = M", "comment = "+comment); st.State != want || st.Exit != -1 {
			t.Errorf("%s: got %v, want %v without an exit status", comment, st, want)
		}
	}
}

// The comments are in scheduler/job_info.cpp. check.cpp and node_partition.cpp decide which of them mean "Can Never Run".
func TestJobThatNeverRuns(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ comment, key, hinted string }{
		{"Can Never Run: Insufficient amount of resource: mem (R: 9gb A: 4gb T: 4gb)", "memory", ""},
		{"Can Never Run: Insufficient amount of queue resource: ngpus (R: 1 A: 0 T: 0)", "gpus", ""},
		{"Can Never Run: Insufficient amount of server resource: ncpus (R: 8 A: 4 T: 4)", "cores", ""},
		{"Can Never Run: can't fit in the largest placement set, and can't span psets", "cores", ""},
		{"Can Never Run: Not enough total nodes available", "pilots", ""},
		{"Can Never Run: Insufficient amount of resource: arch (x != linux)", "", "constraint="},
		{"Not Running: Job has zero shares for fairshare", "", ""},
	} {
		st := statusOf(t, "job_state = Q", "Hold_Types = n", "comment = "+c.comment)
		advises := st.Key == c.key && strings.Contains(st.Hint, c.hinted)
		if st.State != gat.Held || !advises {
			t.Errorf("got %+v, want it held with %+v", st, c)
		}
	}
}

// queueWith returns the description of a queue for the user alice, who is in the groups lab and staff.
func queueWith(t *testing.T, server, queue, nodes string) gat.QueueState {
	t.Helper()
	f, err := pbs.Dialect().Facts("== server\nServer: s\n    " + server +
		"\n== queues\nQueue: q\n    enabled = True\n    started = True\n    " + queue +
		"\n== nodes\n" + nodes + "\n== user\nalice\n== groups\nlab staff\n== end\n")
	if err != nil {
		t.Fatal(err)
	}
	return f.Info.Queues[0]
}

// The rules are in svr_chkque in server/svr_jobfunc.c, acl_check in lib/Libattr/attr_fn_acl.c, and pbs_queue_attributes(7B).
func TestAccessToQueue(t *testing.T) {
	t.Parallel()
	const groups = "acl_group_enable = True\n    acl_groups = "
	const users = "acl_user_enable = True\n    acl_users = "
	for attributes, want := range map[string]bool{
		groups + "other,staff":    true,
		groups + "+lab":           true,
		groups + "-other,+":       true,
		groups + "other":          false,
		groups + "-lab,staff":     false,
		groups + "-other":         false,
		users + "bob,alice":       true,
		users + "alice@*.org":     true,
		users + "-alice@far,+":    true,
		users + "bob":             false,
		users + "+,-alice":        false,
		"acl_users = bob":         true,
		"acl_user_enable = True":  false,
		"from_route_only = True":  false,
		"from_route_only = False": true,
	} {
		if q := queueWith(t, "", attributes, ""); q.Usable != want || (q.Why == "") != want {
			t.Errorf("%q: got %+v, want usable = %v", attributes, q, want)
		}
	}
}

// chk_svr_resc_limit in server/svr_jobfunc.c applies the server's limit only to a queue that has none.
func TestServersLimitOnTime(t *testing.T) {
	t.Parallel()
	for queue, want := range map[string]time.Duration{"": time.Hour, "resources_max.walltime = 02:00:00": 2 * time.Hour} {
		if q := queueWith(t, "resources_max.walltime = 01:00:00", queue, ""); q.MaxWalltime != want {
			t.Errorf("%q: the limit is %v, want %v", queue, q.MaxWalltime, want)
		}
	}
}

// The states are the macros ND_* in OpenPBS's headers.
func TestStatesOfNodes(t *testing.T) {
	t.Parallel()
	for state, want := range map[string]int{"free": 4, "sleep": 4, "Stale": 0, "busy": 0, "wait-provisioning": 0, "unresolvable": 0, "initializing": 0} {
		if q := queueWith(t, "", "", "n1\nstate "+state+"\nresources_available.ncpus 4"); q.FreeSlots != want {
			t.Errorf("%s: %d cores are free, want %d", state, q.FreeSlots, want)
		}
	}
}

// The messages are in lib/Liblog/pbs_messages.c, cmds/qsub.c and cmds/qdel.c.
func TestMessagesOfSource(t *testing.T) {
	t.Parallel()
	faults := pbs.Dialect().Faults
	for message, want := range map[string]batch.Fault{
		"Job rejected by all possible destinations":                                          {Class: gat.Denied, About: batch.Queue},
		"No default queue specified":                                                         {Class: gat.Denied, About: batch.Queue},
		"would exceed per-user limit on resource walltime in queue q":                        {Class: gat.Transient},
		`Resource invalid in "select" specification: walltime`:                               {Class: gat.Invalid, Key: "constraint"},
		"duplicated resource within a section of a select specification, resource is: ncpus": {Class: gat.Invalid, Key: "constraint"},
		`"-lresource=" cannot be used with "select" or "place", resource is: mem`:            {Class: gat.Invalid, Key: "native"},
		"jobscript size exceeded the jobscript_max_size":                                     {Class: gat.Invalid, Key: "shared"},
		"cannot submit non-rerunable Array Job":                                              {Class: gat.Invalid, JobLimit: true},
		"Array job exceeds server or queue size limit":                                       {Class: gat.Invalid, JobLimit: true},
		"Bad GID for job execution":                                                          {Class: gat.Denied},
		"Expired credential":                                                                 {Class: gat.Denied},
		"No free connections":                                                                {Class: gat.Transient},
		"Server connection table full":                                                       {Class: gat.Transient},
		"Couldn't connect to cluster: s":                                                     {Class: gat.Transient},
	} {
		i := slices.IndexFunc(faults, func(f batch.Fault) bool { return f.Match.MatchString("qsub: " + message) })
		if i < 0 {
			t.Errorf("%s: no fault matches", message)
			continue
		}
		got := faults[i]
		got.Match = nil
		got.Hint = ""
		if got != want {
			t.Errorf("%s: got %+v, want %+v", message, got, want)
		}
	}
}

// resmom/start_exec.c sets NCPUS to the resource ompthreads, which only by default equals ncpus.
func TestFewerThreadsThanCores(t *testing.T) {
	t.Parallel()
	skip.UnlessLinux(t, "the job script uses its tools")
	for _, c := range []struct {
		cores        int
		native, want string
	}{
		{8, "", "8"},
		{1, "", "2"},
		{8, "-l select=1:ncpus=2", "2"},
	} {
		r := gat.Resources{Cores: c.cores, Walltime: time.Hour, Native: []string{c.native}}
		text := "NCPUS=2\n" + pbs.Dialect().Env(&batch.Job{Spec: gat.JobSpec{Resources: r}}) + `printf %s "$GAT_CORES"`
		out, err := exec.Command("/bin/sh", "-c", text).Output()
		if string(out) != c.want || err != nil {
			t.Errorf("the job has %q cores, %v; want %+v", out, err, c)
		}
	}
}
