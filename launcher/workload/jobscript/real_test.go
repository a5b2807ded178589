package jobscript_test

import (
	"cmp"
	"fmt"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
)

func TestMain(m *testing.M) { os.Exit(testbed.Main(m)) }

// held pairs a real scheduler's description of a held job with our parse of the same script.
type held struct {
	*testing.T
	*jobscript.Script
	form, told string
}

// hold submits one script for each line of forms, and calls check with the result. Within a form, " | "
// separates the lines of the script, and a line that starts with a dash gets the directive prefix. The
// submit argument is shell code that reads a script, submits it on hold, prints the job and cancels it.
func hold(t *testing.T, system testbed.System, prefix, submit, forms string, check func(held)) {
	t.Parallel()
	head := testbed.SharedCluster(t, testbed.Spec{Name: "reed", System: system, Nodes: 1}).Head
	for form := range strings.Lines(strings.TrimSpace(forms)) {
		text := "#!/bin/sh\n"
		for line := range strings.SplitSeq(strings.TrimSpace(form), " | ") {
			if strings.HasPrefix(line, "-") {
				text += prefix + " "
			}
			text += line + "\n"
		}
		output, err := head.ExecAs(t.Context(), head.User, "sh", "-c", `cd /tmp; PATH=$PATH:/opt/pbs/bin; printf '%strue\n' "$0" | { `+submit+`; }`, text)
		s := read(t, text, jobscript.Flags{})
		if err != nil || s.Err("job") != nil {
			t.Errorf("%s: scheduler: %v %s; Read: %v", form, err, output, s.Err("job"))
			continue
		}
		check(held{t, s, strings.TrimSpace(form), string(output)})
	}
}

// find returns the first submatch of pattern in the scheduler's output, or "".
func (h held) find(pattern string) string {
	if m := regexp.MustCompile(pattern).FindStringSubmatch(h.told); m != nil {
		return m[1]
	}
	return ""
}

func (h held) same(what string, theirs, ours any) {
	h.Helper()
	if fmt.Sprint(theirs) != fmt.Sprint(ours) {
		h.Errorf("%s: %s: the scheduler has %v, Read has %v", h.form, what, theirs, ours)
	}
}

func (h held) name(kind gat.NameKind) string {
	var list []string
	for _, n := range h.Names {
		if n.Kind == kind {
			list = append(list, n.Value)
		}
	}
	return strings.Join(list, ",")
}

// inSeconds parses [D-]HH:MM:SS or a number of seconds.
func inSeconds(text string) (n int) {
	parts := strings.FieldsFunc(text, func(c rune) bool { return c == ':' || c == '-' })
	slices.Reverse(parts)
	for i, part := range parts {
		v, _ := strconv.Atoi(part)
		n += v * []int{1, 60, 3600, 86400}[i]
	}
	return n
}

// inBytes parses a size with an optional suffix K, M or G (powers of 1024).
func inBytes(text string) int64 {
	text = strings.TrimSuffix(strings.ToUpper(text), "B")
	digits := strings.TrimRight(text, "KMG")
	n, _ := strconv.ParseFloat(digits, 64)
	return int64(n * map[string]float64{"": 1, "K": 1 << 10, "M": 1 << 20, "G": 1 << 30}[text[len(digits):]])
}

func TestReadMatchesSlurm(t *testing.T) {
	const submit = `id=$(sbatch -H --parsable) && scontrol show job $id && scancel $id`
	hold(t, testbed.Slurm, "#SBATCH", submit, `
		--time=90
		--time 1:30
		-t 1:02:03
		-t2:00:00
		-t 1-2
		--time=1-2:03
		--time="1-02:03:04"
		--time=UNLIMITED
		--time=0
		-t 5 | -t 7
		-t 5 # -t 6
		-t 5#6
		-t 5 | # a comment |  | -c 2
		-t 5 | true | -c 2
		-t 5 |   #SBATCH -c 2
		#SBATCH-c 2
		--cpus-per-task=2
		--cpus-per-task 2 --mem-per-cpu=100
		-c2 --mem-per-cpu 100MB
		--mincpus=2
		--ntasks=2 --nodes=1
		-N1 -n2
		-N 2 -n 1
		--nodes=1-1 --ntasks-per-node=2
		--tasks-per-node 2
		--tasks=2
		--mem=400
		--mem 400M
		--mem=400mb
		--mem=409600K
		--mem=100 | --mem=200
		--exclusive # all of it
		--gres=gpu
		--gres gpu:2
		--gres="gpu:1"
		--gpus=2
		-G 1 --cpus-per-gpu=2 --mem-per-gpu=100
		--gpus-per-node=2
		-n 2 --gpus-per-task=1
		--array=1-10
		--array 0-9%2
		-a 1,5
		--array=[1-3]
		-J name
		--job-name="two words"
		--job-name 'a#b' # c
		-J a\#b
		--job-name=$USER
		-o out
		--output=logs/out --error logs/err
		--out=out --err=err
		-o /dev/null -e "/tmp/e r"
		--input=in
		-D /var/tmp
		--chdir=sub -o out
		--requeue
		--requeue | --no-requeue
		-p short -t 1 -A physics -C old
		--partition=short,batch -t 1 --nodelist=reed1
		--signal=B:USR1@90 --export=NONE --open-mode=append --mail-type=END`, func(h held) {
		field := func(name string) string { return strings.TrimSuffix(h.find(`\s`+name+`=(\S*)`), "(null)") }
		number := func(pattern string) int { n, _ := strconv.Atoi(h.find(pattern)); return n }
		if h.Setting(jobscript.FlagWalltime) != nil {
			h.same("wall time", inSeconds(field("TimeLimit")), int(h.Walltime.Seconds()))
		}
		processes := max(number(`NumTasks=(\d+)`), 1)
		gpus := number(`TresPer(?:Node|Job)=gres.gpu:(\d+)`) + processes*number(`TresPerTask=gres.gpu:(\d+)`)
		if strings.HasSuffix(field("TresPerNode"), "gpu") {
			gpus = 1
		}
		cores := max(number(`NumCPUs=(\d+)`), number(`MinCPUsNode=(\d+)`), gpus*number(`CpusPerTres=\S*:(\d+)`))
		h.same("processes", processes, max(h.Processes, 1))
		h.same("cores", cores, h.Cores)
		h.same("GPUs", gpus, h.GPUs)
		h.same("memory", inBytes(field("MinMemoryNode"))+int64(cores)*inBytes(field("MinMemoryCPU"))+int64(gpus*number(`MemPerTres=\S*:(\d+)`))<<20, h.Memory)
		h.same("exclusive", field("OverSubscribe") == "NO", h.Exclusive)
		h.same("tasks", field("ArrayTaskId"), h.Tasks)
		h.same("name", h.find(`JobName=(.*)`), cmp.Or(h.Script.Name, "sbatch"))
		h.same("requeue", field("Requeue") == "0", h.NoRequeue)
		h.same("partition", field("Partition"), cmp.Or(h.name(gat.QueueName), "batch"))
		h.same("account", field("Account"), h.name(gat.AccountName))
		h.same("constraint", field("Features"), h.name(gat.ConstraintName))
		h.same("node", field("ReqNodeList"), h.name(gat.NodeName))
		dir := from("/tmp", h.Dir)
		h.same("directory", field("WorkDir"), dir)
		h.same("input", field("StdIn"), from(dir, cmp.Or(h.Stdin, "/dev/null")))
		if h.Stdout != "" {
			h.same("output", h.find(`StdOut=(.*)`), from(dir, h.Stdout))
			h.same("errors", h.find(`StdErr=(.*)`), from(dir, cmp.Or(h.Stderr, h.Stdout)))
		}
	})
}

func from(dir, file string) string {
	if path.IsAbs(file) {
		return file
	}
	return path.Join(dir, file)
}

func TestReadMatchesGridEngine(t *testing.T) {
	const submit = `id=$(qsub -h -terse -w n | tail -n 1) && qstat -j ${id%%.*} && qdel ${id%%.*}`
	hold(t, testbed.SGE, "#$", submit, `
		-l h_rt=90
		-l h_rt=1:02:03
		-l h_rt=1::
		-l h_rt=5 | -l h_rt=7
		-l h_rt=5 # five
		-l h_rt=5 | true | -pe smp 2
		-l h_rt=5 |   #$ -pe smp 2
		#$-pe smp 2
		-pe smp 2 -l h_vmem=100M,h_rt=60
		-l h_vmem=1G | -l h_vmem=100M
		-t 1-10:3 -tc 2
		-N one | -N "two"
		-o out -e err
		-o out -j y
		-wd /var/tmp -S /bin/bash -i in
		-r y -v A=b -notify
		-q short.q -A physics -cwd -V -m e`, func(h held) {
		field := func(name string) string { return strings.ReplaceAll(h.find(`\n`+name+`: *(.*)`), "NONE:", "") }
		h.same("wall time", inSeconds(h.find(`h_rt=([\d:]+)`)), int(h.Walltime.Seconds()))
		h.same("cores", cmp.Or(h.find(`smp range: (\d+)`), "1"), h.Cores)
		h.same("memory", inBytes(h.find(`h_vmem=(\w+)`)), h.MemoryPerCore)
		h.same("tasks", strings.TrimSuffix(field("job-array tasks")+"%"+field("maximum concurrency"), "%"), h.Tasks)
		h.same("name", field("job_name"), cmp.Or(h.Script.Name, "STDIN"))
		h.same("output", field("stdout_path_list"), h.Stdout)
		h.same("errors", field("stderr_path_list"), h.Stderr)
		h.same("input", field("stdin_path_list"), h.Stdin)
		h.same("join", field("merge") == "y", h.Join)
		h.same("directory", cmp.Or(field("cwd"), "/tmp"), from("/tmp", h.Dir))
		h.same("shell", field("shell_list"), h.Shell)
		h.same("requeue", field("restart") == "y", h.Requeue)
		h.same("warning", field("notify") == "TRUE", h.Warning.Signal != "")
		h.same("variable", h.find(`\b(A=b)`), strings.Join(h.Export, ""))
		h.same("queue", field("hard_queue_list"), h.name(gat.QueueName))
		h.same("account", field("account"), cmp.Or(h.name(gat.AccountName), "sge"))
	})
}

func TestReadMatchesPBS(t *testing.T) {
	const submit = `id=$(qsub -f -h) && qstat -f -w "$id" && qdel "$id"`
	hold(t, testbed.PBS, "#PBS", submit, `
		-l walltime=90
		-l walltime=1:30
		-lwalltime=1:02:03
		-l walltime=5 | -l walltime=7
		-l walltime=5 | true | -l ncpus=2
		-l walltime=5 |   #PBS -l ncpus=2
		-l walltime=5 | # a comment |  | -l ncpus=2
		-l ncpus=2,mem=100mb,ngpus=1
		-l mem=1GB
		-l mem=1048576
		-l select=1
		-l select=1:ncpus=2:mpiprocs=2:mem=1gb:ngpus=2
		-l select=ncpus=2:ompthreads=2
		-l select=1:ncpus=2:mem=1gb | -l select=1:ngpus=1
		-l select=2:ncpus=1:mpiprocs=1:mem=100mb -l place=pack
		-l select=1 -l place=scatter:excl
		-l nodes=1:ppn=2,walltime=10:00
		-J 1-10:3
		-N one | -N "two"
		-o out -e reed:/var/tmp/err
		-joe -o out
		-r n -S /bin/bash -v A=b
		-q short -A physics -P stars -V -m ae`, func(h held) {
		field := func(name string) string { return h.find(`\s(?:Resource_List\.)?` + name + ` = (.*)`) }
		if h.Walltime > 0 {
			h.same("wall time", inSeconds(field("walltime")), int(h.Walltime.Seconds()))
		}
		h.same("cores", field("ncpus"), h.Cores)
		h.same("processes", cmp.Or(field("mpiprocs"), "0"), h.Processes)
		h.same("GPUs", cmp.Or(field("ngpus"), "0"), h.GPUs)
		h.same("memory", inBytes(field("mem")), h.Memory)
		h.same("exclusive", strings.Contains(field("place"), "excl"), h.Exclusive)
		h.same("tasks", field("array_indices_submitted"), h.Tasks)
		h.same("name", field("Job_Name"), cmp.Or(h.Script.Name, "STDIN"))
		for name, ours := range map[string]string{"Output": h.Stdout, "Error": h.Stderr} {
			if ours != "" {
				h.same(name, h.find(name+`_Path = .*:(.*)`), from("/tmp", ours))
			}
		}
		h.same("join", field("Join_Path") != "n", h.Join)
		h.same("shell", field("Shell_Path_List"), h.Shell)
		h.same("requeue", field("Rerunable") == "False", h.NoRequeue)
		h.same("variable", h.find(`\b(A=b)`), strings.Join(h.Export, ""))
		h.same("queue", field("queue"), cmp.Or(h.name(gat.QueueName), "workq"))
		h.same("account", field("Account_Name"), h.name(gat.AccountName))
		h.same("project", field("project"), cmp.Or(h.name(gat.ProjectName), "_pbs_project_default"))
	})
}
