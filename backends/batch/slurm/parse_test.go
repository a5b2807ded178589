package slurm_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/batchtest"
	"github.com/zorilla-grid/zorilla/backends/batch/slurm"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
)

func recorded(t testing.TB, name string) string {
	t.Helper()
	return batchtest.Recorded(t, "testdata/22.05.txtar", name)
}

func TestStates(t *testing.T) {
	t.Parallel()
	l, err := slurm.Dialect().States(recorded(t, "squeue"))
	if err != nil {
		t.Fatal(err)
	}
	batchtest.Expect(t, l, map[gat.JobID]gat.JobStatus{
		"17":   {State: gat.Cancelled, Exit: -1, Reason: "CANCELLED"},
		"1":    {State: gat.Done},
		"6_3":  {State: gat.Done},
		"9":    {State: gat.Failed, Exit: -1, Reason: "NonZeroExitCode"},
		"3":    {State: gat.Held, Exit: -1, Reason: l.Jobs["3"].Reason, Key: "pilots"},
		"4":    {State: gat.Held, Exit: -1, Reason: l.Jobs["4"].Reason, Key: "walltime"},
		"7":    {State: gat.Held, Exit: -1, Reason: "JobHeldUser"},
		"10":   {State: gat.Running, Exit: -1},
		"18":   {State: gat.Failed, Exit: -1, Reason: "NODE_FAIL: NodeDown", Eviction: gat.NodeFailed},
		"19":   {State: gat.Failed, Exit: -1, Reason: "TIMEOUT: TimeLimit", Exceeded: gat.TimeLimit},
		"20_2": {State: gat.Queued, Exit: -1},
		"20_3": {State: gat.Queued, Exit: -1},
		"20_4": {},
		"21":   {State: gat.Queued, Exit: -1, Reason: "BeginTime"},
		"22":   {State: gat.Held, Exit: -1, Reason: "(Job's account not known, so it can't use this partition (short allows physics))", Hint: l.Jobs["22"].Hint},
		"23":   {State: gat.Failed, Exit: -1, Reason: "PREEMPTED", Eviction: gat.Preempted},
		"24":   {State: gat.Failed, Exit: -1, Reason: "OUT_OF_MEMORY: OutOfMemory", Exceeded: gat.MemoryLimit},
		"25":   {State: gat.Running, Exit: -1, Reason: "SUSPENDED", Suspended: true},
		"26":   {State: gat.Queued, Exit: -1},
		"99":   {},
	})
	golden.Check(t, "node limit", l.Jobs["3"].Reason)
	golden.Check(t, "time limit", l.Jobs["4"].Reason)
	if l.Names["25"] != "pilot 1" || l.Names["26"] != "a|b" {
		t.Errorf("names are %q", l.Names)
	}
}

// With SLURM_CLUSTERS, sbatch adds the cluster to the ID, and squeue prints it before its heading.
func TestClusterIsNoPartOfID(t *testing.T) {
	t.Parallel()
	d := slurm.Dialect()
	for _, name := range []string{"sbatch parsable", "sbatch"} {
		if got := d.IDs(newer(t, name), &batch.Job{Count: 2}); len(got) != 2 || got[0] != "29_1" {
			t.Errorf("%s: the IDs are %q, want 29_1 and 29_2", name, got)
		}
	}

	l, err := d.States(newer(t, "squeue cluster"))
	if err != nil {
		t.Fatal(err)
	}
	batchtest.Expect(t, l, map[gat.JobID]gat.JobStatus{
		"28": {State: gat.Running, Exit: -1},
		"30": {State: gat.Queued, Exit: -1, Reason: "Priority"},
	})
	batchtest.GrowStatus(t, d, "squeue", newer(t, "squeue cluster"))
}

// newer returns an output of Slurm 26.05.
func newer(t *testing.T, name string) string {
	t.Helper()
	return batchtest.Recorded(t, "testdata/26.05.txtar", name)
}

func TestLimitsAndNewStates(t *testing.T) {
	t.Parallel()
	d := slurm.Dialect()
	listing := newer(t, "squeue limits") + "70|FUTURE|None|N/A|other\n71|PENDING|QOSMinCpuNotSatisfied|N/A|other\n"
	listing += "72|PENDING|AssocGrpCPURunMinutesLimit|N/A|other\n"
	l, err := d.States(listing)
	if err != nil {
		t.Fatal(err)
	}

	batchtest.Expect(t, l, map[gat.JobID]gat.JobStatus{
		"19_1": {State: gat.Held, Exit: -1, Reason: "QOSMaxCpuPerJobLimit", Key: "cores"},
		"18_1": {State: gat.Held, Exit: -1, Reason: "QOSMaxCpuPerNode", Key: "cores"},
		"20":   {State: gat.Held, Exit: -1, Reason: "QOSMaxWallDurationPerJobLimit", Key: "walltime"},
		"21_1": {State: gat.Queued, Exit: -1, Reason: "QOSMaxCpuPerUserLimit"},
		"69":   {State: gat.Queued, Exit: -1, Reason: "PartitionDown"},
		"70":   batch.UnknownState("FUTURE"),
		"71":   {State: gat.Held, Exit: -1, Reason: "QOSMinCpuNotSatisfied", Key: "cores"},
		"72":   {State: gat.Queued, Exit: -1, Reason: "AssocGrpCPURunMinutesLimit", Key: "walltime"},
	})
	batchtest.GrowStatus(t, d, "squeue", listing)
}

// squeue(1) describes REVOKED as the state of a job that another cluster of a federation has started. The reasons are in
// job_limits_check of Slurm 26.11's job_mgr.c, and in reservation.c.
func TestRevokedAndRareReasons(t *testing.T) {
	t.Parallel()
	d := slurm.Dialect()
	const listing = "JOBID|STATE|REASON|NAME\n67108865|REVOKED|None|n\n2|PENDING|MaxMemPerLimit|n\n3|PENDING|ReservationInvalid|n\n4|PENDING|PartitionCpuLimit|n\n"
	l, err := d.States(listing)
	if err != nil {
		t.Fatal(err)
	}
	batchtest.Expect(t, l, map[gat.JobID]gat.JobStatus{
		"67108865": {State: gat.Running, Exit: -1},
		"2":        {State: gat.Held, Exit: -1, Reason: "MaxMemPerLimit", Key: "memory"},
		"3":        {State: gat.Held, Exit: -1, Reason: "ReservationInvalid"},
		"4":        {State: gat.Held, Exit: -1, Reason: "PartitionCpuLimit", Key: "cores"},
	})
	batchtest.GrowStatus(t, d, "squeue", listing)

	l, err = d.Accounts("67108865|COMPLETED|0:0\n67108865|REVOKED|0:0\n67108866|REVOKED|0:0\n")
	if err != nil {
		t.Fatal(err)
	}
	batchtest.Expect(t, l, map[gat.JobID]gat.JobStatus{"67108865": {State: gat.Done}, "67108866": {}})
}

func TestRefusalForLimit(t *testing.T) {
	t.Parallel()
	const general = "sbatch: error: Batch job submission failed: Job violates accounting/QOS policy (job submit limit, user's size and/or time limits)"
	for code, key := range map[string]string{
		"QOSMaxCpuPerJobLimit":            "cores",
		"QOSMaxCpuPerNode":                "cores",
		"QOSMinCpuNotSatisfied":           "cores",
		"QOSMaxCpuMinutesPerJobLimit":     "walltime",
		"AssocMaxWallDurationPerJobLimit": "walltime",
		"MaxCpuRunMinsPerUser":            "walltime",
		"QOSMaxMemoryPerNode":             "memory",
		"QOSMaxNodePerJobLimit":           "pilots",
		"QOSMaxSubmitJobPerUserLimit":     "",
		"AssocGrpSubmitJobsLimit":         "",
	} {
		faults := slurm.Dialect().Faults
		f := faults[slices.IndexFunc(faults, func(f batch.Fault) bool { return f.Match.MatchString("sbatch: error: " + code + "\n" + general) })]
		if isTemporary := f.Class == gat.Transient; f.Key != key || isTemporary != (key == "") {
			t.Errorf("%s: got class %v and key %q, want key %q, and a temporary error only without a key", code, f.Class, f.Key, key)
		}
	}
}

func TestTimeRange(t *testing.T) {
	t.Parallel()
	d := slurm.Dialect()
	j := &batch.Job{Count: 1, Spec: gat.JobSpec{Resources: gat.Resources{Walltime: 41 * time.Minute, MinWalltime: 11 * time.Minute}}}
	if argv, err := d.Submit(j); err != nil || !slices.Contains(argv, "--time-min=11") {
		t.Errorf("the command is %q, %v; want --time-min=11", argv, err)
	}
	if !strings.Contains(d.Env(j), "%L") {
		t.Error("the job does not ask for the time that it was granted")
	}
}

// Slurm prints expected start times in the host's local time, which here is two hours ahead of UTC.
func TestExpectedStart(t *testing.T) {
	t.Parallel()
	l, err := slurm.Dialect().States("welcome\nNOW 1800000000 2027-01-15T10:00:00\nJOBID|STATE|REASON|START_TIME|NAME\n" +
		"7|PENDING|Priority|2027-01-15T10:30:00|a|b\n8|PENDING|Resources|N/A|n\n9|RUNNING|None|2027-01-15T09:00:00|n\n")
	if err != nil {
		t.Fatal(err)
	}
	batchtest.Expect(t, l, map[gat.JobID]gat.JobStatus{
		"7": {State: gat.Queued, Exit: -1, Reason: "Priority", Start: time.Unix(1800001800, 0).UTC()},
		"8": {State: gat.Queued, Exit: -1, Reason: "Resources"}, "9": {State: gat.Running, Exit: -1},
	})
	if l.Names["7"] != "a|b" {
		t.Errorf("the name is %q", l.Names["7"])
	}
}

func TestAccounts(t *testing.T) {
	t.Parallel()
	d := slurm.Dialect()
	l, err := d.Accounts(recorded(t, "scontrol"))
	if err != nil {
		t.Fatal(err)
	}
	batchtest.Expect(t, l, map[gat.JobID]gat.JobStatus{"1": {State: gat.Running, Exit: -1}, "5": {State: gat.Done}, "6_1": {State: gat.Running, Exit: -1}, "13": {}})
	if l, err = d.Accounts(recorded(t, "sacct")); err != nil {
		t.Fatal(err)
	}
	batchtest.Expect(t, l, map[gat.JobID]gat.JobStatus{
		"6_1":  {State: gat.Done},
		"9":    {State: gat.Failed, Exit: 7, Reason: "FAILED"},
		"17":   {State: gat.Cancelled, Exit: -1, Reason: "CANCELLED by 1000"},
		"18":   {State: gat.Failed, Exit: -1, Reason: "NODE_FAIL", Eviction: gat.NodeFailed},
		"30":   {State: gat.Failed, Exit: 137, Reason: "FAILED"},
		"31_5": {State: gat.Queued, Exit: -1},
	})
}

func TestVersions(t *testing.T) {
	t.Parallel()
	d := slurm.Dialect()
	for version, want := range map[string]string{"": "--gpus-per-node=2", "18.08.1": "--gres=gpu:2", "19.05.0": "--gpus-per-node=2", "22.05.8": "--gpus-per-node=2", "odd": "--gpus-per-node=2"} {
		argv, err := d.Submit(&batch.Job{Name: "n", Count: 1, Spec: gat.JobSpec{Resources: gat.Resources{GPUs: 2, Nodes: 1}}, Facts: &batch.Facts{Info: gat.QueueInfo{Version: version}}})
		if err != nil || !strings.Contains(strings.Join(argv, " "), want) {
			t.Errorf("version %q: %q, %v, want %s", version, argv, err, want)
		}
	}
}

// For any input, the parsers return an error or valid job IDs.
func FuzzParsers(f *testing.F) {
	for _, name := range []string{"squeue", "scontrol", "sacct"} {
		f.Add(recorded(f, name))
	}
	f.Add("== version\nslurm 22.05.8\n== partitions\ndebug*|up|1:00:00|1/3/0/4|2/6/0/8\n== features\ndebug*|a,b\n== nodes\nn1\n== config\nMaxArraySize = 1001\n== groups\nx\n== accounts\n")
	f.Fuzz(func(t *testing.T, text string) { batchtest.Parse(t, slurm.Dialect(), text) })
}
