package python

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/frontend"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// maxYieldInterval is the longest interval at which a pool releases workers for another job that is still
// waiting.
const maxYieldInterval = time.Minute

// rulingDelay is how long reports are collected for one ruling, whose cost grows with the number of held calls.
const rulingDelay = 5 * time.Millisecond

// A Pool runs the workers of one Executor, the object in the user's Python process to which function calls
// are submitted.
type Pool struct {
	Session *frontend.Session
	// Spec describes the workers. The pool sets their number, their output and Spec.Pool.
	Spec workload.FullSpec
	// Python is the path of the interpreter in which the Executor runs.
	Python string
	// Main is [workload.Pool.Main].
	Main string
	// TrustWorkers is [workload.Pool.TrustWorkers].
	TrustWorkers bool

	Events func(record.Event) // receives all jobs' events except output and worker changes; called concurrently

	dir string // temporary directory for sockets and output
	wg  sync.WaitGroup

	writing sync.Mutex
	out     *bufio.Writer

	mu         sync.Mutex
	stops      map[int]context.CancelFunc // cancel functions by job number
	workers    map[int]*worker
	lastWorker int // the most recently assigned worker number
}

// Serve handles Python's requests until Python quits or ctx ends. It returns when all jobs have ended.
func (p *Pool) Serve(ctx context.Context, in io.Reader, out io.Writer) (err error) {
	if p.dir, err = os.MkdirTemp("", "zorilla-pool-"); err != nil {
		return err
	}
	defer os.Remove(p.dir)

	p.out = bufio.NewWriterSize(out, 64<<10)
	p.stops = make(map[int]context.CancelFunc)
	p.workers = make(map[int]*worker)
	ctx, cancel := context.WithCancel(ctx)
	defer p.wg.Wait()
	defer cancel()

	requests := make(chan request)
	go func() { // a read of stdin cannot be interrupted, so this may last until the process exits
		defer cancel()
		p.read(ctx, bufio.NewReaderSize(in, 64<<10), requests)
	}()

	var others yielder
	tick := time.NewTicker(time.Second)
	defer tick.Stop()

	hosts := newReferee()
	began := time.Now()
	var rulingDue <-chan time.Time
	for p.sendStatus(ctx, &others, hosts); ; {
		select {
		case q := <-requests:
			if q.Do != "report" {
				p.handle(ctx, q)
				continue
			}
			for _, e := range hosts.record(mono.At(time.Since(began)), q.Report) {
				p.Events(e)
			}
			if rulingDue == nil {
				rulingDue = time.After(rulingDelay)
			}
		case <-rulingDue:
			rulingDue = nil
			p.notify("ruling", hosts.rule(mono.At(time.Since(began))))
		case <-tick.C:
			p.sendStatus(ctx, &others, hosts)
			p.notify("ruling", hosts.rule(mono.At(time.Since(began))))
		case <-ctx.Done():
			return nil
		}
	}
}

// workerSpec returns the Spec of workers. Env lists the variables that the Python program has set, as K=V.
func (p *Pool) workerSpec(env []string) workload.FullSpec {
	spec := p.Spec
	spec.Pool = &workload.Pool{Python: p.Python, Main: p.Main, Env: env, TrustWorkers: p.TrustWorkers}
	spec.Unlisted = true
	spec.CommandLine = command()
	spec.Stdin = ""
	spec.OnEnd = ""
	// Files that the Python functions write are already sent back over the worker's connection. Without an
	// output pattern they would be downloaded again when the worker ends, so set a pattern that matches
	// nothing.
	spec.Outputs = []string{modulesDir + "/none"}
	return spec
}

type request struct {
	Do              string
	Number, Workers int
	Env, Sites      []string
	Report          report
}

// read reads messages from the user's Python process, and passes each to its worker or to the requests
// channel. It never blocks on a worker.
func (p *Pool) read(ctx context.Context, in io.Reader, requests chan<- request) {
	for {
		var header [12]byte
		if _, err := io.ReadFull(in, header[:]); err != nil {
			return
		}
		frame := make([]byte, 8+binary.LittleEndian.Uint64(header[4:]))
		if _, err := io.ReadFull(in, frame[copy(frame, header[4:]):]); err != nil {
			return
		}

		if number := int(binary.LittleEndian.Uint32(header[:])); number != 0 {
			if w := p.worker(number); w != nil {
				w.send(frame)
			}
			continue
		}

		var q request
		if err := json.Unmarshal(frame[8:], &q); err != nil || q.Do == "quit" {
			return
		}
		select {
		case requests <- q:
		case <-ctx.Done():
			return
		}
	}
}

func (p *Pool) worker(number int) *worker {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.workers[number]
}

func (p *Pool) handle(ctx context.Context, q request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case q.Do == "start":
		ctx, stop := context.WithCancel(ctx)
		p.stops[q.Number] = stop
		p.wg.Go(func() {
			text := ""
			if err := (&job{pool: p, number: q.Number}).run(ctx, q.Workers, q.Env, q.Sites); err != nil && ctx.Err() == nil {
				text = err.Error()
			}
			p.notify("ended", q.Number, text)
			p.handle(ctx, request{Do: "stop", Number: q.Number})
		})
	case q.Do == "list":
		p.wg.Go(p.sendFileList)
	case q.Do == "stop" && p.stops[q.Number] != nil:
		p.stops[q.Number]()
		delete(p.stops, q.Number)
	case q.Do == "close" && p.workers[q.Number] != nil:
		p.workers[q.Number].conn.Close()
	}
}

// write sends a frame to Python. It ignores errors: they mean that Python has exited, which read detects.
func (p *Pool) write(worker int, data []byte, flush bool) {
	p.writing.Lock()
	defer p.writing.Unlock()
	_, _ = p.out.Write(binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint32(nil, uint32(worker)), uint64(len(data))))
	_, _ = p.out.Write(data)
	if flush {
		_ = p.out.Flush()
	}
}

func (p *Pool) notify(message ...any) {
	data, _ := json.Marshal(message) // numbers and strings always marshal
	p.write(0, data, true)
}

// command returns the command line that "zorilla ps" shows for this pool's jobs. It also distinguishes
// them from all other jobs.
func command() []string { return []string{"python", "pool", strconv.Itoa(os.Getpid())} }

func (p *Pool) sendStatus(ctx context.Context, others *yielder, hosts *referee) {
	info, err := p.Session.Info(ctx)
	if err != nil {
		return // skip this status message; the pool's jobs report the session's failure
	}
	for _, site := range info.PackageSites { // a site that has just been added has no state yet
		if !slices.ContainsFunc(info.Sites, func(s record.SiteChanged) bool { return s.Site == site.Name }) {
			info.Sites = append(info.Sites, record.SiteChanged{Site: site.Name, State: record.SiteConnecting})
		}
	}

	slots := 0
	sites := []string{}
	for _, site := range info.Sites {
		slots += site.Slots
		if site.State != record.SiteFailed {
			sites = append(sites, site.Site)
		}
	}
	local := !info.Remote && !p.Spec.WantsGuests()
	p.notify("status", map[string]any{
		"slots": slots,
		"sites": sites,
		"hosts": hosts.survey(info),
		"local": local,
		"yield": others.due(time.Now(), info.Jobs),
	})
}

// A yielder decides when a pool releases a worker for other jobs of its session. Without it, the pool's
// workers would hold their slots forever. The other jobs may be unable to use a released slot, so the
// interval between releases grows.
type yielder struct {
	served int // number of workers that the session's other jobs had at the last check
	pause  time.Duration
	next   time.Time
}

func (y *yielder) due(now time.Time, jobs []frontend.JobInfo) bool {
	own := 0
	// Keyed by command line, so that the many jobs of another pool count as one.
	workers := make(map[string]int)
	waiting := make(map[string]bool)
	for _, j := range jobs {
		if slices.Equal(j.Command, command()) {
			own += j.Workers
			continue
		}
		key := strings.Join(j.Command, " ")
		workers[key] += j.Workers
		waiting[key] = waiting[key] || j.Waits
	}

	wanted := false
	served := 0
	for key, n := range workers {
		hasFewer := n == 0 || n+1 < own
		wanted = wanted || (waiting[key] && hasFewer)
		served += n
	}

	if !wanted || served > y.served {
		*y = yielder{}
	}
	y.served = served

	if !wanted || now.Before(y.next) {
		return false
	}
	y.pause = min(y.pause+time.Second, maxYieldInterval)
	y.next = now.Add(y.pause)
	return true
}
