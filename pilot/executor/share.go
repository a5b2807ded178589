package executor

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
)

// threadVariables set the default number of threads. OpenBLAS, MKL and PyTorch follow the first one. Their own
// variables are not set, because those would override a script that sets only OMP_NUM_THREADS.
var threadVariables = []string{"OMP_NUM_THREADS", "RAYON_NUM_THREADS", "POLARS_MAX_THREADS"}

// fitToShare sets the variables that fit thread pools and Java heaps to the worker's share of the host. Variables reach
// a program behind any wrapper. It keeps all values that are already set.
func fitToShare(_ context.Context, w workerSettings, l *launch) (func(), error) {
	share := shareOf(w, l)

	if share.Cores > 0 && valueOf(l.spec.Env, threadVariables[0]) == "" {
		var defaults []string
		for _, name := range threadVariables {
			defaults = append(defaults, name+"="+strconv.Itoa(share.Cores))
		}
		l.spec.Env = mergeEnv(defaults, l.spec.Env)
	}

	if w.program.Runtime != runtimes.JVM.String() { // a jar gets options instead
		l.spec.Env = mergeEnv(l.spec.Env, share.JavaVariables(l.spec.Env, w.program.Argv))
	}
	return nil, nil
}

// explainHeap warns about an option that decides the size of Java's heap although the job has requested its memory. An
// option of the host is named whenever Java is known to run, and one of the job only when a task has filled the heap.
func explainHeap(_ context.Context, w *workerSettings, l *launch) (func(), error) {
	p := w.program
	args := p.Argv
	isJar := p.Runtime == runtimes.JVM.String()
	if isJar {
		args = p.JVM
	}
	option, ok := runtimes.FindHeapOption(l.spec.Env, args)
	if !ok || p.Memory == 0 || strings.ContainsAny(option.Text, "$`") { // a shell may compute it from ZORILLA_MEMORY
		return nil, nil
	}
	w.fixedHeap = true

	advice := "change or remove that option"
	isFromHost := option.Variable != "" && valueOf(p.Env, option.Variable) == ""
	if isFromHost { // an empty value would also turn off the options of fitToShare
		advice = fmt.Sprintf(`remove the option from that variable at site %s, or clear it with --env "%s= "`, l.x.Site, option.Variable)
	}
	text := fmt.Sprintf("%s in %s decides the size of Java's heap, not --memory", option.Text, cmp.Or(option.Variable, "the command"))

	w.reviews = append(w.reviews, func(_ wire.Exit, stderr *taskStream) []string {
		isFull := stderr != nil && filledJavaHeap(stderr)
		runsJava := isJar || needsJava(p)
		if isFull || (isFromHost && runsJava) {
			return []string{hint.Add(text, advice)}
		}
		return nil
	})
	return nil, nil
}

// shareOf returns the cores and the memory for a process of a worker.
func shareOf(w workerSettings, l *launch) runtimes.Share {
	p := w.program
	script := w.program.Script
	share := slotShare(w, l)

	alone := l.kind == kindWorker && l.attempt.start.Size == 1 && p.Cores == 0
	scriptDivides := script != nil && (script.Processes > 1 || script.Hosts > 1 || script.Exclusive)
	switch {
	case l.plan.Root.HasKernel(): // a virtual machine has only its share
		return runtimes.Share{}
	case alone || scriptDivides:
		return runtimes.Share{Memory: p.Memory}
	case script != nil:
		share.Cores = cmp.Or(script.ProcessCores, share.Cores)
	case p.Once != nil: // mpirun binds each rank to one core
		share.Cores = max(1, int(p.Cores))
	}
	if p.Ranks > 1 {
		share.Cores = max(1, int(int64(share.Cores)/int64(p.Ranks)))
	}
	return share
}

// slotShare returns the cores and the memory that the job has requested, or else those of the worker's slots.
func slotShare(w workerSettings, l *launch) runtimes.Share {
	slots := len(l.attempt.start.Slots)
	offer := l.x.Offer
	cores := max(1, slots*int(offer.Cores)/int(max(offer.Slots, 1)))
	return runtimes.Share{
		Cores:  cmp.Or(int(w.program.Cores), cores),
		Memory: cmp.Or(w.program.Memory, l.x.slotMemory*int64(slots)),
	}
}
