//go:build unix

package batchjob

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/pilot/compat/getopt"
	"github.com/zorilla-grid/zorilla/pilot/compat/hostlist"
)

var commands = map[string]command{
	jobCommand:  (*Allocation).run,
	taskCommand: (*Allocation).runTask,
	"srun":      (*Allocation).srun,
	"scontrol":  (*Allocation).scontrol,
	"scancel":   (*Allocation).scancel,
	"qdel":      (*Allocation).qdel,
	"bkill":     (*Allocation).qdel,
	"sbatch":    refuseSubmit,
	"salloc":    refuseSubmit,
	"qsub":      refuseSubmit,
	"bsub":      refuseSubmit,
}

// onlyInforms reports whether an option keeps a command such as sbatch from submitting a job.
func onlyInforms(option string) bool {
	return slices.Contains([]string{"--help", "-help", "--usage", "--version", "--test-only"}, option)
}

func refuseSubmit(j *Allocation, args []string) (int, error) {
	asksVersion := slices.Equal(args, []string{"-V"}) // with a script, this option of qsub exports all variables
	if !asksVersion && !slices.ContainsFunc(args, onlyInforms) {
		_ = os.WriteFile(j.dir.file(submitName), nil, 0o600) // the command fails in any case
	}

	advice := "run the next script after this one: zorilla run --out . FIRST && zorilla run NEXT"
	if j.Submitted != nil {
		advice = "submit the next job from your machine, with sbatch --dependency=afterok:JOB"
	}
	return 1, refusal{hint.Errorf(errors.New("a job script that zorilla runs cannot submit jobs"), "%s", advice)}
}

func (alloc *Allocation) scontrol(args []string) (int, error) {
	var positional []string
	for _, a := range args {
		if a == "--version" || a == "-V" {
			fmt.Println(Version)
			return 0, nil
		}
		if !getopt.IsOption(a) {
			positional = append(positional, strings.SplitN(a, "=", 2)...) // accept "show jobid=17" too
		}
	}

	positional = append(positional, "", "", "")
	verb := strings.ToLower(positional[0])
	object := strings.ToLower(positional[1])
	switch {
	case verb == "show" && strings.HasPrefix(object, "hostn"):
		hosts, err := hostlist.ExpandList(cmp.Or(positional[2], os.Getenv("SLURM_JOB_NODELIST"), host()), maxHosts)
		for _, h := range hosts {
			fmt.Println(h)
		}
		return 0, err
	case verb == "show" && strings.HasPrefix(object, "job"):
		return 0, alloc.showJob(cmp.Or(positional[2], strconv.Itoa(alloc.number())))
	case verb == "show" && strings.HasPrefix(object, "conf"):
		_, err := fmt.Print(Config)
		return 0, err
	case verb == "requeue":
		return 0, alloc.requeue(cmp.Or(positional[2], positional[1]))
	}
	return 1, refusal{errors.New(`zorilla supports only "show hostnames", "show job", "show config" and "requeue"`)}
}

func (alloc *Allocation) showJob(id string) error {
	if err := alloc.checkOwn(id); err != nil {
		return err
	}

	nodes := alloc.nodes()
	limit := "UNLIMITED"
	if s := int(alloc.Walltime.Seconds()); s > 0 {
		limit = fmt.Sprintf("%02d:%02d:%02d", s/3600, s/60%60, s%60)
	}

	_, err := fmt.Printf(`JobId=%d JobName=%s
   UserId=%s(%d)
   JobState=RUNNING Restarts=%d
   TimeLimit=%s
   Partition=%s
   NodeList=%s
   NumNodes=%d NumCPUs=%d NumTasks=%d CPUs/Task=%d
   Command=%s
   WorkDir=%s
`, alloc.number(), alloc.Name, user(), os.Getuid(), restarts(), limit, alloc.queue(), strings.Join(nodes, ","),
		len(nodes), alloc.Cores*len(nodes), max(alloc.allProcesses(), len(nodes)), max(alloc.ProcessCores, 1), alloc.scriptPath(), alloc.SubmitDir)
	return err
}

// maxRestarts is how many times a script may requeue itself.
const maxRestarts = 100

func (alloc *Allocation) requeue(id string) error {
	if err := alloc.checkOwn(id); err != nil {
		return err
	}
	if restarts() >= maxRestarts {
		return refusal{fmt.Errorf("the job has reached the limit of %d restarts", maxRestarts)}
	}
	if err := os.WriteFile(alloc.dir.file(requeueName), nil, 0o600); err != nil {
		return err
	}
	return alloc.dir.end(orderRequeue)
}

func (alloc *Allocation) scancel(args []string) (int, error) {
	table := getopt.New("signal|s= batch|b full|f name|jobname|n= user|u= me account|A= partition|p= qos|q= state|t= quiet|Q verbose|v")
	options, ids, err := readOptions(table, args)
	if err != nil {
		return 1, err
	}

	_, mine := options["me"]
	name, named := options["name"]
	onlyPending := strings.HasPrefix(strings.ToUpper(options["state"]), "P")
	if (named && name != alloc.Name) || onlyPending {
		return 0, nil // the filter selects other jobs
	}
	filterSelectsJob := named || mine || options["user"] == user()
	if len(ids) > 0 || !filterSelectsJob {
		if err := alloc.checkOwn(ids...); err != nil {
			return 1, err
		}
	}

	if options["signal"] == "" {
		return 0, alloc.dir.end(orderCancel)
	}
	signal := signalOf(options["signal"])
	if signal == 0 {
		return 1, fmt.Errorf("unknown signal %s", options["signal"])
	}

	order := orderTasks
	if _, ok := options["batch"]; ok {
		order = orderShell
	} else if _, ok := options["full"]; ok || signal == syscall.SIGKILL {
		order = orderAll
	}
	return 0, alloc.dir.order(order, signal)
}

func (alloc *Allocation) qdel(args []string) (int, error) {
	_, ids, err := readOptions(getopt.New("W= m= s= t="), args)
	if err = cmp.Or(err, alloc.checkOwn(ids...)); err != nil {
		return 1, err
	}
	return 0, alloc.dir.end(orderCancel)
}

// readOptions splits args into options and other arguments, which may come in any order.
func readOptions(table *getopt.Table, args []string) (options map[string]string, others []string, err error) {
	options = make(map[string]string)
	for len(args) > 0 && err == nil {
		if !getopt.IsOption(args[0]) {
			others = append(others, strings.Split(args[0], ",")...)
			args = args[1:]
			continue
		}
		var o getopt.Option
		o, args, err = table.Next(args)
		options[o.Name] = o.Value
	}
	return options, others, err
}

// checkOwn returns an error unless one of ids names this job. It accepts the job's number, or the number
// of its array with or without the task index. Each may have the site as a suffix.
func (alloc *Allocation) checkOwn(ids ...string) error {
	own := strconv.Itoa(alloc.number())
	array := strconv.Itoa(alloc.arrayNumber())
	index := strconv.Itoa(task())
	for _, id := range ids {
		id = strings.TrimSuffix(id, "."+alloc.Site)
		for _, n := range []string{own, array} {
			switch id {
			case n, n + "[]", n + "_" + index, n + "." + index, n + "[" + index + "]":
				return nil
			}
		}
	}
	return refusal{fmt.Errorf("a job script that zorilla runs can refer only to its own job, %s, not to %q", own, strings.Join(ids, " "))}
}

// signalOf parses a signal such as USR1, SIGUSR1 or 10. It returns 0 for an unknown name.
func signalOf(name string) syscall.Signal {
	if n, err := strconv.ParseUint(name, 10, 6); err == nil {
		return syscall.Signal(n)
	}
	return unix.SignalNum("SIG" + strings.TrimPrefix(strings.ToUpper(name), "SIG"))
}
