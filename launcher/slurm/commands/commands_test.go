package commands

import (
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/slurm"
)

// Most of the command lines are taken from programs that submit jobs.
func TestCommandOutput(t *testing.T) {
	log, err := slurm.CreateLog(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	t.Setenv(slurm.Variable, log.Dir)
	t.Setenv("USER", "me")
	now := int(time.Now().Unix())
	for _, j := range []slurm.LoggedJob{
		{Number: 1, Array: 1, Task: -1, Name: "o\nld", State: slurm.Failed, Exit: 3, Start: now - 200062, End: now - 200000, Limit: 90000},
		{Number: 2, Array: 2, Task: 0, Name: "long-name", State: slurm.Cancelled, Reason: "None", End: now},
		{Number: 3, Array: 2, Task: 1, Name: "long-name", State: slurm.Running, Reason: "None", Host: "lab"},
		{Number: 4, Array: 4, Task: -1, Name: "n", State: slurm.Pending, Reason: "Resources", Partition: "gpu"},
	} {
		log.Add(&j)
	}
	log.Flush()
	for line, want := range map[string]string{ // ~ is a space in an argument
		"squeue --noheader -o %i~%t -t all -u me":                "2_0 CA\n2_1 R\n4 PD\n",
		"squeue --format=%i|%T --states=all --noheader --name n": "4|PENDING\n",
		"squeue -ho %i^^^%B^^^%R^^^%l^^^%S --job=4,4 -p gpu":     "4^^^n/a^^^(Resources)^^^UNLIMITED^^^N/A\n",
		"squeue -o [%.6i~%4j] --states=R,S,CG -r":                "[ JOBID NAME]\n[   2_1 long]\n",
		"squeue -O JobArrayID,StateCompact:3,Reason: --me -tPD":  "JOBID               ST REASON\n4                   PD Resources\n",
		"squeue -h -j 1": "",
		"squeue -h -j 9": "error: " + errNoJob.Error(),
		"sacct -j 9":     "error: " + errNoJob.Error(),

		"sacct -o JobID,State,NodeList --parsable2 -j 2_[1-5] -j 4":       "JobID|State|NodeList\n2_1|RUNNING|lab\n4|PENDING|None assigned\n",
		"sacct -XnP --clusters all --format=JobIdRaw -S now-1hour -E now": "2_0\n2_1\n4\n",
		"sacct -X --noheader --format=jobid%-2,state%10 --job 1":          "1      FAILED \n",
		"sacct -np -o jobname,exitcode,elapsed,timelimit,maxrss -j 1":     "o?ld|3:0|00:01:02|1-01:00:00||\n",
		"sacct -o jobname%7 -j 3":                                         "JobName \n------- \nlong-n+ \n",
		"sacct -nu me -j 4 -o Account%2 | tail -1":                        "   \n",
		"sacct -S someday": "error",

		"scontrol -o show job 2_1": "JobId=3 ArrayJobId=2 ArrayTaskId=1 JobName=long-name UserId=me JobState=RUNNING Reason=None ExitCode=0:0 ...",
		"scancel":                  "error",
		"scancel ,":                "error: " + errNoJob.Error(),
		"scancel --me --qos=low":   "error",
		"scancel -Q 9":             "",
		"scancel 1 --clusters=all": "",
		"sacctmgr -n list user":    "",
		"sbatch":                   "error",
		"sbatch --wrap echo hello": "error",
		"sbatch --wrap true":       "error: " + slurm.ErrEnded.Error(),
	} {
		args := strings.Fields(line)
		for i := range args {
			args[i] = strings.ReplaceAll(args[i], "~", " ")
		}
		var stdout, stderr strings.Builder
		status := Main(args, strings.NewReader(""), &stdout, &stderr)
		begins, cut := strings.CutSuffix(want, "...")
		ok := status == 0 && (stdout.String() == want || (cut && strings.HasPrefix(stdout.String(), begins)))
		if strings.HasPrefix(want, "error") {
			ok = status == 1 && stdout.Len() == 0 && strings.Contains(stderr.String(), want)
		}
		if want == "error" {
			golden.Check(t, line, strings.TrimSpace(stderr.String()))
		}
		if !ok {
			t.Errorf("%s: status %d, stdout %q, stderr %q; want %q", line, status, &stdout, &stderr, want)
		}
	}
}
