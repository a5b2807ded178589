package daemon

import (
	"cmp"
	"context"
	"os"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/executor"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu"
	"github.com/zorilla-grid/zorilla/pilot/host/load"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

// An allocation describes the resources that a scheduler gave to the batch job in which this agent runs.
// The job's script passes them in environment variables. A missing or invalid variable means that the
// value is unknown.
type allocation struct {
	job       string        // GAT_JOB, the scheduler's name for the job; empty outside a job
	part      uint32        // GAT_NODE, index of this host in the job
	hasParts  bool          // GAT_NODE, the job starts a pilot on each of its hosts
	cores     int           // GAT_CORES, cores on this host; 0 means unknown
	memory    int64         // GAT_MEMORY, bytes on this host; 0 means unknown
	left      time.Duration // GAT_LEFT (seconds), wall time left at startup; 0 means unknown
	realClock bool          // GAT_CLOCK, the wall time also advances while the job is suspended
	notify    bool          // GAT_NOTIFY, the scheduler's warnings go to every process of the job
	announces bool          // GAT_NOTIFY, the scheduler sends SIGCONT before it ends the job

	queue, account string // GAT_JOB_QUEUE, GAT_JOB_ACCOUNT
}

// allocationOf reads the allocation from the environment.
func allocationOf(getenv func(string) string) allocation {
	number := func(name string, limit int64) int64 {
		n, err := strconv.ParseInt(strings.TrimSpace(getenv(name)), 10, 64)
		if err != nil || n < 0 || n > limit {
			return 0
		}
		return n
	}
	g := allocation{
		job:       strings.TrimSpace(getenv("GAT_JOB")),
		part:      uint32(number("GAT_NODE", wire.MaxPart)),
		hasParts:  getenv("GAT_NODE") != "",
		cores:     int(number("GAT_CORES", wire.MaxCores)),
		memory:    number("GAT_MEMORY", wire.MaxBytes),
		left:      time.Duration(number("GAT_LEFT", int64(wire.MaxTime/time.Second))) * time.Second,
		realClock: getenv("GAT_CLOCK") == "real",
		notify:    getenv("GAT_NOTIFY") == "all",
		announces: getenv("GAT_NOTIFY") == "continue",

		queue:   getenv("GAT_JOB_QUEUE"),
		account: getenv("GAT_JOB_ACCOUNT"),
	}
	invalid := func(r rune) bool { return r <= ' ' || r == 0x7f || r == utf8.RuneError }
	if len(g.job) > wire.MaxName || strings.ContainsFunc(g.job, invalid) {
		g.job = ""
	}
	return g
}

// inJob reports whether a scheduler started this agent. If so, the agent may use only the allocated
// resources.
func (a allocation) inJob() bool { return a.job != "" }

// warnsWorkers reports whether the scheduler's warning before the end of the wall time may reach the workers too. Slurm
// sends it to all processes of a job with several hosts.
func (a allocation) warnsWorkers() bool { return a.notify || a.hasParts }

// limit returns the agent's wall time limit: the shorter of the limit in its startup configuration b and
// the time left in its batch job. It returns 0 if neither has a limit.
func (a allocation) limit(b *boot.Record) time.Duration {
	limit := time.Duration(b.Walltime)
	if a.left <= 0 {
		return limit
	}
	if limit == 0 {
		return a.left
	}
	return min(limit, a.left)
}

// offer returns the resources that the pilot offers. It combines the startup configuration b, the host's
// capacity c and the batch job's allocation. TestOffer has examples.
func (a allocation) offer(b *boot.Record, c process.Capacity, gpus int) wire.Offer {
	cores := a.usableCores(b, c)
	memory := a.usableMemory(c, cores)

	// In a batch job, the startup configuration b can only lower the allocated amounts. On other hosts its
	// values are used as given.
	exceedsCores := a.inJob() && b.Cores > cores
	if b.Cores > 0 && !exceedsCores {
		cores = b.Cores
	}
	isMemoryKnown := memory != 0
	exceedsMemory := a.inJob() && isMemoryKnown && b.Memory > memory
	if b.Memory > 0 && !exceedsMemory {
		memory = b.Memory
	}

	o := wire.Offer{
		Slots:  uint32(b.Slots),
		Cores:  uint32(cores),
		Memory: memory,
		Disk:   c.Disk,
		GPUs:   uint32(gpus),
	}
	if b.Disk > 0 {
		o.Disk = b.Disk
	}
	if o.Slots == 0 {
		o.Slots = o.Cores
	}
	return o
}

// usableCores returns the number of cores that the host or the batch job lets the pilot use.
func (a allocation) usableCores(b *boot.Record, c process.Capacity) int {
	cores := max(c.Cores, 1)
	if !a.inJob() {
		return cores
	}
	if a.cores > 0 {
		return min(cores, a.cores)
	}

	isBoundToSubset := c.Cores < c.Machine
	if isBoundToSubset {
		return cores
	}

	// The scheduler neither reports the cores nor binds the process, and other jobs may share the host. Assume the number
	// that was requested, or else one core.
	return max(1, min(cores, b.Cores))
}

// usableMemory returns the bytes of memory that the host or the batch job lets a pilot with the given cores use. It
// returns 0 if that is unknown.
func (a allocation) usableMemory(c process.Capacity, cores int) int64 {
	memory := c.Memory / 10 * 9
	if !a.inJob() {
		return memory
	}

	if a.memory > 0 {
		// Offer all allocated memory, even if that equals the cgroup's limit.
		exceedsHost := memory != 0 && a.memory > c.Memory
		if exceedsHost {
			return memory
		}
		return a.memory
	}

	// Without an allocation or a limit, take the same share of the host's memory as of its cores.
	sharesHost := cores < c.Machine
	if sharesHost && !c.MemoryLimited {
		return memory / int64(c.Machine) * int64(cores)
	}
	return memory
}

// check verifies that the host has the GPUs and programs that workers need.
func (a allocation) check(ctx context.Context, b *boot.Record, env *executor.Environment) error {
	if _, err := a.gpus(ctx, b); err != nil {
		return err
	}
	return env.Check(ctx, b.Programs)
}

// gpus returns the devices that the pilot offers. It returns an error if the startup configuration b
// requests a GPU model that the host does not have.
func (a allocation) gpus(ctx context.Context, b *boot.Record) ([]gpu.Device, error) {
	if b.Guest != nil && b.GPUs == 0 {
		return nil, nil // a guest lends only the GPUs that its owner has asked for
	}
	ctx, cancel := executor.WithPatience(ctx, executor.Patience(b), gpuTools)
	defer cancel()
	return a.devices(ctx, b, "/", os.LookupEnv)
}

// devices returns the GPUs that the environment lists. Without a list it returns those of the host, except in a batch
// job for which the site requested none. It keeps only the model and the number that b asks for.
func (a allocation) devices(ctx context.Context, b *boot.Record, root string, lookup gpu.Lookup) (found []gpu.Device, err error) {
	found, isListed := gpu.Granted(root, lookup)
	isJobWithoutGPUs := a.inJob() && b.GPUs <= 0
	if !isListed && !isJobWithoutGPUs {
		found, err = gpu.OfHost(ctx, root)
		if err != nil {
			return nil, err
		}
	}

	if b.GPUModel != "" {
		var others []string
		found, others, err = load.GPUsOfModel(ctx, found, b.GPUModel)
		if err != nil {
			return nil, err
		}
		if len(found) == 0 {
			return nil, boot.MissingGPU(b.GPUModel, others)
		}
	}
	return found[:min(len(found), cmp.Or(b.GPUs, boot.MaxGPUs))], nil
}
