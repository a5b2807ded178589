package slurm_test

import (
	"cmp"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/batchtest"
	"github.com/zorilla-grid/zorilla/backends/batch/slurm"
	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

// A cluster imitates Slurm's commands for a user of the group lab, whose account physics is below science.
type cluster struct {
	version  string // 26.05.5 by default
	enforces string // associations and QOS by default
	rules    string // the settings of the partition p. The partition open has none.
	private  bool   // PrivateData=users hides the accounts of others
	queue    string // the partitions of the waiting job 7_1
	qos      string // that job's QOS; normal by default
	reason   string // that job's reason; PartitionConfig by default
}

// run returns the output of a dialect's shell code.
func (c cluster) run(t *testing.T, text string) string {
	t.Helper()
	skip.UnlessLinux(t, "the scripts use its tools")
	version := cmp.Or(c.version, "26.05.5")
	lineage := "echo /science/physics/0-me/p/"
	if version < "23.11" {
		lineage = "false"
	}
	tree := `printf '%s\n' '|root|' '|science|root' '|physics|science' '|arts|root'`
	if c.private {
		tree = ":"
	}

	commands := `id() { case $1 in -un) echo me ;; *) echo lab ;; esac; }
sbatch() { echo slurm ` + version + `; }
sinfo() { case $* in *%F*) echo 'p*|up|1:00|0/1/0/1|0/2/0/2' ;; esac; }
scontrol() {
	case $* in
	*config) echo 'AccountingStorageEnforce = ` + cmp.Or(c.enforces, "associations,qos") + `' ;;
	*) printf '%s\n' 'PartitionName=p ` + c.rules + `' 'PartitionName=open AllowAccounts=ALL' ;;
	esac
}
sacctmgr() {
	case $* in
	*=Account) echo physics ;;
	*=QOS) echo low,normal ;;
	*=Lineage) ` + lineage + ` ;;
	*ParentName) ` + tree + ` ;;
	esac
}
squeue() { echo "7_1|` + cmp.Or(c.reason, "PartitionConfig") + `|` + cmp.Or(c.queue, "p") + `|physics|` + cmp.Or(c.qos, "normal") + `"; }
`
	out, err := exec.Command("/bin/sh", "-c", commands+text).Output()
	if err != nil {
		t.Fatal(err)
	}
	return string(out)
}

// explained returns the status of the job 7_1 after the query for ambiguous reasons.
func (c cluster) explained(t *testing.T) gat.JobStatus {
	t.Helper()
	x := slurm.Dialect().Explaining
	return x.Parse(c.run(t, x.Script)).Jobs["7_1"]
}

// The rules are in slurm.conf(5), and in part_policy_valid_acct and part_policy_valid_qos of partition_mgr.c.
// CHANGELOG/slurm-23.02.md made the lists of accounts hierarchical.
func TestUsablePartitions(t *testing.T) {
	t.Parallel()
	for c, want := range map[cluster]bool{
		{rules: "AllowAccounts=Science"}:                                    true,
		{rules: "AllowAccounts=root"}:                                       true,
		{rules: "AllowAccounts=science", version: "23.02.8"}:                true,
		{rules: "AllowAccounts=science", version: "22.05.8"}:                true,
		{rules: "AllowAccounts=science", version: "23.02.8", private: true}: true,
		{rules: "AllowAccounts=arts"}:                                       false,
		{rules: "AllowAccounts=arts", private: true}:                        false,
		{rules: "AllowAccounts=arts", version: "23.02.8"}:                   false,
		{rules: "AllowAccounts=arts", version: "22.05.8", private: true}:    false,
		{rules: "AllowAccounts=arts", enforces: "none"}:                     true,
		{rules: "AllowAccounts=arts", enforces: "none", version: "22.05.8"}: false,
		{rules: "AllowAccounts=ALL DenyAccounts=science"}:                   false,
		{rules: "DenyAccounts=science", version: "22.05.8"}:                 true,
		{rules: "DenyAccounts=physics", version: "23.02.8", private: true}:  false,
		{rules: "AllowAccounts=physics DenyAccounts=science"}:               true,
		{rules: "AllowQos=Low"}:                                             true,
		{rules: "AllowGroups=adm,lab AllowQos=gpu,low"}:                     true,
		{rules: "AllowGroups=adm"}:                                          false,
		{rules: "AllowQos=gpu"}:                                             false,
		{rules: "AllowQos=gpu", enforces: "associations"}:                   true,
		{rules: "DenyQos=normal"}:                                           true,
		{rules: "DenyQos=normal,low"}:                                       false,
	} {
		d := slurm.Dialect()
		f, err := d.Facts(c.run(t, d.Probe))
		if err != nil {
			t.Fatal(err)
		}
		if q := f.Info.Queues[0]; q.Usable != want || (q.Why == "") != want {
			t.Errorf("%+v: usable = %v (%s), want %v", c, q.Usable, q.Why, want)
		}
	}
}

// A run repeats the probe while its pilots wait, and each of these sections costs a query of Slurm's database.
func TestProbeWithoutRestrictions(t *testing.T) {
	t.Parallel()
	s := batch.Sections(cluster{rules: "AllowAccounts=ALL AllowQos=ALL"}.run(t, slurm.Dialect().Probe))
	if s["qualities"] != nil || s["lineage"] != nil {
		t.Errorf("the probe asked for the QOS %q and the parents %q, which no partition needs", s["qualities"], s["lineage"])
	}
}

// Since 23.02, select_nodes in node_scheduler.c gives a forbidden account no reason of its own. A job that is too large
// has the same one, and only that job should be made smaller.
func TestCauseOfPartitionConfig(t *testing.T) {
	t.Parallel()
	for c, hinted := range map[cluster]string{
		{rules: "AllowAccounts=arts"}:               "--set account=",
		{rules: "DenyAccounts=science"}:             "--set account=",
		{rules: "AllowQos=low"}:                     "--qos=",
		{rules: "AllowGroups=adm"}:                  "--set queue=",
		{rules: "AllowAccounts=science"}:            "",
		{rules: "AllowQos=low", qos: "(null)"}:      "",
		{queue: "p,open"}:                           "",
		{rules: "AllowAccounts=arts", queue: "p,p"}: "--set account=",
	} {
		st := c.explained(t)
		isAboutSize := st.Key != ""
		advises := isAboutSize == (hinted == "") && strings.Contains(st.Hint, hinted)
		if st.State != gat.Held || !advises {
			t.Errorf("%+v: got %#v, want it held with the hint %q", c, st, hinted)
		}
	}
}

// A job with several partitions shows the reason of any of them, also while it only waits for its turn in another.
func TestSeveralPartitions(t *testing.T) {
	t.Parallel()
	const forbidden = "Job's QOS not permitted to use this partition (p allows gpu not normal)"
	for c, want := range map[cluster]gat.State{
		{queue: "p,open", reason: "MaxMemPerLimit"}:                               gat.Queued,
		{queue: "p,open", rules: "AllowGroups=adm"}:                               gat.Queued,
		{queue: "p,open", rules: "AllowGroups=adm", reason: "PartitionNodeLimit"}: gat.Queued,
		{queue: "p,open", rules: "AllowQos=gpu", reason: forbidden}:               gat.Queued,
		{queue: "p,p", rules: "AllowQos=gpu", reason: forbidden}:                  gat.Held,
		{queue: "p", reason: forbidden}:                                           gat.Held,
		{queue: "p", reason: "MaxMemPerLimit"}:                                    gat.Held,
		{queue: "p", reason: "None"}:                                              gat.Unknown,
	} {
		if st := c.explained(t); st.State != want {
			t.Errorf("%+v: got %v, want %v", c, st, want)
		}
	}
}

// Sites limit the number of queries. A job that only waits needs one for each listing, whatever the user's other jobs do.
func TestQueriesForAmbiguousReason(t *testing.T) {
	t.Parallel()
	skip.UnlessLinux(t, "the scripts use its tools")
	f := batchtest.Scripted(t, slurm.Dialect(), local.Backend{})
	f.Command(t, "sbatch", ":")
	f.Command(t, "sacctmgr", ":")
	f.Command(t, "scontrol", "echo PartitionName=p AllowGroups=no-such-group")
	f.Command(t, "squeue", `case $* in
		*%q) echo >>"$GAT_QUEUE/queries"; echo '8|PartitionConfig|p|physics|normal' ;;
		*) printf '%s\n' 'JOBID|STATE|REASON|NAME' '7|PENDING|Priority|n' "8|$(cat "$GAT_QUEUE/state")|other" ;;
		esac`)
	f.Write(t, "queries", "")
	l := f.Open(t)
	defer l.Close()

	for _, c := range []struct {
		id          gat.JobID
		state       string // of job 8
		queries     int
		isExplained bool
	}{
		{"7", "PENDING|PartitionConfig", 0, false},
		{"8", "PENDING|PartitionConfig", 1, true},
		{"8", "PENDING|PartitionConfig", 1, true},
		{"8", "PENDING|JobHeldAdmin", 1, false},
		{"8", "RUNNING|PartitionConfig", 1, false},
	} {
		f.Write(t, "state", c.state)
		_, err := l.(gat.Finder).Find(t.Context(), "n", time.Now()) // waits for a new listing
		if err != nil {
			t.Fatal(err)
		}
		all, err := l.Status(t.Context(), c.id)
		if err != nil {
			t.Fatal(err)
		}
		queries, err := os.ReadFile(filepath.Join(f.Dir, "queries"))
		if err != nil {
			t.Fatal(err)
		}
		isExplained := all[0].Hint != ""
		if len(queries) != c.queries || isExplained != c.isExplained {
			t.Errorf("got %#v after %d queries, want %+v", all[0], len(queries), c)
		}
	}
}

// The sentences are in partition_mgr.c and node_scheduler.c of Slurm 22.05 and 26.05, and the codes in job_state_reason.c.
func TestForbiddenJobs(t *testing.T) {
	t.Parallel()
	d := slurm.Dialect()
	for reason, hinted := range map[string]string{
		"Job's account not permitted to use this partition (p allows arts not physics)":  "--set account=",
		"Job's QOS not permitted to use this partition (p allows gpu not normal)":        "--qos=",
		"Job's QOS not known, so it can't use this partition (p allows gpu)":             "--qos=",
		"uid 1000 not in group permitted to use this partition (p). groups allowed: adm": "--set queue=",
		"InvalidAccount": "--set account=",
		"QOSNotAllowed":  "--qos=",
	} {
		listing := "JOBID|STATE|REASON|NAME\n7|PENDING|" + reason + "|n\n"
		l, err := d.States(listing)
		if err != nil {
			t.Fatal(err)
		}
		hint := l.Jobs["7"].Hint
		batchtest.Expect(t, l, map[gat.JobID]gat.JobStatus{"7": {State: gat.Held, Exit: -1, Reason: reason, Hint: hint}})
		batchtest.GrowStatus(t, d, "squeue", listing)
		if !strings.Contains(hint, hinted) {
			t.Errorf("%s: the hint is %q, want %q in it", reason, hint, hinted)
		}
	}

	// With EnforcePartLimits, sbatch rejects such a job.
	if f := faultOf("sbatch: error: Batch job submission failed: Invalid qos specification"); f.Class != gat.Invalid || !strings.Contains(f.Hint, "--qos=") {
		t.Errorf("a rejected QOS: got %+v, want an invalid request and a hint with --qos", f)
	}
}
