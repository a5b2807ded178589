package commands

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/slurm"
	"github.com/zorilla-grid/zorilla/pilot/compat/batchjob"
)

func (i *invocation) scancel(args []string) error {
	o, ids, err := readOptions("signal|s= batch|b full|f name|jobname|n= states|state|t= partition|p= nodelist|w= user|u= me quiet|Q verbose|v clusters|M= ctld hurry|H", args)
	switch {
	case err != nil:
		return err
	case o.has(""): // refuse an unknown option: it may be a filter, and ignoring it would cancel too many jobs
		return fmt.Errorf("zorilla does not support the option %s", o.last(""))
	case len(ids) == 0 && !slices.ContainsFunc(strings.Fields("name states partition nodelist user me"), o.has):
		return errors.New("missing a job ID or a filter such as --name")
	case o.has("user") && o.last("user") != slurm.User():
		return fmt.Errorf("cannot cancel the jobs of another user: all jobs belong to %s", slurm.User())
	}

	jobs, err := i.selectJobs(ids, i.now, o)
	if err != nil && (!o.has("quiet") || !errors.Is(err, errNoJob)) {
		return err
	}

	signal := strings.TrimPrefix(strings.ToUpper(o.last("signal")), "SIG")
	if signal == "" || signal == "KILL" || signal == "9" {
		return eachQueue(jobs, func(queue *slurm.Client, numbers []int) error {
			return queue.Cancel(context.Background(), numbers)
		})
	}

	atWorker := []string{"--signal=" + signal}
	for _, name := range []string{"batch", "full"} {
		if o.has(name) {
			atWorker = append(atWorker, "--"+name)
		}
	}
	return eachQueue(jobs, func(queue *slurm.Client, numbers []int) error {
		return queue.Signal(context.Background(), numbers, atWorker)
	})
}

// eachQueue groups the jobs that have not ended by their queue, and calls f for each queue.
func eachQueue(jobs []job, f func(queue *slurm.Client, numbers []int) error) error {
	numbers := make(map[string][]int)
	for _, j := range jobs {
		if !j.State.Final() {
			numbers[j.Queue] = append(numbers[j.Queue], j.Number)
		}
	}
	var errs []error
	for queue := range numbers {
		errs = append(errs, f(slurm.NewClient(queue), numbers[queue]))
	}
	return errors.Join(errs...)
}

func (i *invocation) scontrol(args []string) error {
	o, positional, err := readOptions("oneliner|o details|d all|a quiet|Q clusters|M=", args)
	if err != nil {
		return err
	}

	positional = strings.Fields(strings.ToLower(strings.ReplaceAll(strings.Join(positional, " "), "=", " "))) // accept "show jobid=17" too
	switch {
	case len(positional) < 2: // an incomplete command is refused below
	case positional[0] == "show" && strings.HasPrefix(positional[1], "conf"):
		fmt.Fprint(i.stdout, batchjob.Config)
		return nil
	case positional[0] == "show" && strings.HasPrefix(positional[1], "job"):
		jobs, err := i.selectJobs(positional[2:], i.now.Add(-minJobAge), nil)
		if err == nil {
			i.showJobs(jobs, o.has("oneliner"))
		}
		return err
	case positional[0] == "hold" || positional[0] == "release":
		jobs, err := i.selectJobs(positional[1:], i.now, nil)
		return errors.Join(err, eachQueue(jobs, func(queue *slurm.Client, numbers []int) error {
			return queue.Hold(context.Background(), numbers, positional[0] == "hold")
		}))
	}
	return errors.New(`zorilla supports only "show config", "show job", "hold" and "release"`)
}

// shownLines are the fields that "show job" prints below its first line.
var shownLines = []string{"UserId", "JobState Reason", "ExitCode", "RunTime TimeLimit", "SubmitTime", "StartTime EndTime", "Partition", "BatchHost", "NumNodes NumCPUs", "WorkDir", "StdErr", "StdOut"}

func (i *invocation) showJobs(jobs []job, oneLine bool) {
	between := "\n  "
	end := "\n\n"
	if oneLine {
		between = ""
		end = "\n"
	}
	if len(jobs) == 0 {
		fmt.Fprintln(i.stdout, "No jobs in the system")
	}

	all := i.jobFields(true)
	for _, j := range jobs {
		fmt.Fprintf(i.stdout, "JobId=%d", j.Number)
		if j.Task >= 0 {
			fmt.Fprintf(i.stdout, " ArrayJobId=%d ArrayTaskId=%d", j.Array, j.Task)
		}
		fmt.Fprintf(i.stdout, " JobName=%s", printable(j.Name))
		for _, names := range shownLines {
			fmt.Fprint(i.stdout, between)
			for name := range strings.FieldsSeq(names) {
				f, _ := all.named(name, "")
				fmt.Fprintf(i.stdout, " %s=%s", name, printable(f.value(j)))
			}
		}
		fmt.Fprintf(i.stdout, "%s NodeList=%s%s", between, cmp.Or(j.Host, "(null)"), end)
	}
}

// sinfo prints one line for the partition, with the largest core, memory and GPU counts among its hosts.
// With --Node, it prints one line for each host.
func (i *invocation) sinfo(args []string) error {
	o, _, err := readOptions("noheader|h format|o= Format|O= Node|N all|a summarize|s exact|e long|l partition|p= states|t= clusters|M=", args)
	if err != nil {
		return err
	}

	all, err := slurm.NewClient(i.queue).Hosts(context.Background())
	if err != nil {
		return err
	}

	type row = []slurm.Host
	largest := func(prefix string, size func(slurm.Host) int) func(row) string {
		return func(hosts row) string {
			n := 0
			for _, h := range hosts {
				n = max(n, size(h))
			}
			if n == 0 && prefix != "" {
				return "(null)"
			}
			return prefix + strconv.Itoa(n)
		}
	}

	columns := fields[row]{
		{"P", "Partition", "PARTITION", always[row](slurm.Partition + "*")},
		{"R", "PartitionName", "PARTITION", always[row](slurm.Partition)},
		{"a", "Available", "AVAIL", always[row]("up")},
		{"l", "Time", "TIMELIMIT", always[row]("infinite")},
		{"p", "PriorityTier", "PRIO_TIER", always[row]("1")},
		{"D", "Nodes", "NODES", func(hosts row) string { return strconv.Itoa(len(hosts)) }},
		{"c", "CPUs", "CPUS", largest("", func(h slurm.Host) int { return h.Cores })},
		{"m", "Memory", "MEMORY", largest("", func(h slurm.Host) int { return h.Megabytes })},
		{"G", "Gres", "GRES", largest("gpu:", func(h slurm.Host) int { return h.GPUs })},
		{"Nn", "NodeList NodeHost", "NODELIST", func(hosts row) string {
			var names []string
			for _, h := range hosts {
				names = append(names, h.Name)
			}
			return strings.Join(names, ",")
		}},
	}.columns(o, "%9P %.5a %.10l %.6D %.5c %N")

	rows := []row{all}
	if o.has("Node") {
		rows = slices.Collect(slices.Chunk(all, 1))
	}
	if !o.has("noheader") {
		printTitles(i.stdout, columns)
	}
	printRows(i.stdout, columns, rows)
	return nil
}
