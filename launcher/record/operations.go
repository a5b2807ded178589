package record

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

// Limits and names of the operations log.
const (
	maxOperations      = 8192            // maximum number of distinct operations in the log; further ones are recorded without detail
	maxOperationJobs   = 64              // maximum number of job IDs recorded for one operation
	operationsInterval = 5 * time.Second // minimum interval between writes for repeated operations
	maxOperationLine   = 64 << 10        // maximum length of a line of the operations log in bytes
	operationsSlack    = 1 << 20         // the file is compacted when it has grown by twice this many bytes
	operationError     = 300             // bytes of an error message that are recorded
	anyDetail          = "(many others)" // replaces the detail of an operation once the log has maxOperations entries
	operationsName     = "operations.jsonl"
)

// OpListen is the operation of a hub that opens a port.
const OpListen gat.Op = "listen"

// OperationCount aggregates identical operations at one host of a site.
type OperationCount struct {
	Number  int       `json:"n"` // number of the entry, from 1, in the order in which the operations first started
	Site    string    `json:"site"`
	Host    string    `json:"host,omitempty"` // host behind the login host; empty for the login host
	URL     string    `json:"url,omitempty"`
	Op      gat.Op    `json:"op"` // an operation of a [gat.Site], or [OpListen]
	Detail  string    `json:"detail,omitempty"`
	Jobs    []string  `json:"jobs,omitempty"` // IDs of the first jobs that the operations involved
	Count   int       `json:"count"`
	Failed  int       `json:"failed,omitempty"` // number of the operations that failed
	Open    int       `json:"open,omitempty"`   // number of the operations that were still in progress when the entry was written
	Up      int64     `json:"up,omitempty"`     // bytes sent to the site, counted when an operation ends
	Down    int64     `json:"down,omitempty"`   // bytes received from the site
	First   time.Time `json:"first"`            // start of the first operation
	Last    time.Time `json:"last"`             // start of the last operation
	Seconds float64   `json:"seconds"`          // total duration in seconds
	Error   string    `json:"error,omitempty"`  // error of the last failed operation
}

// operationKey identifies the operations that are counted together.
type operationKey struct {
	site, host, url string
	op              gat.Op
	detail          string
}

// operations is the log of a run's operations at its sites, stored in a file of the run's state directory.
// The first occurrence of an operation is written immediately. The counts of repeated operations are
// written at most every few seconds. It is safe for concurrent use, and a nil log records nothing.
type operations struct {
	mu      sync.Mutex
	file    *lineFile
	list    []*OperationCount
	last    int // number of the newest entry
	known   map[operationKey]*OperationCount
	stale   map[*OperationCount]bool // entries with unwritten changes
	written time.Time
	compact int64 // size of the file when it was last compacted or opened
}

// openOperations opens a run's operations log for appending. It creates the file with mode 0600 if it does
// not exist.
func openOperations(dir string) (*operations, error) {
	o := &operations{known: make(map[operationKey]*OperationCount), stale: make(map[*OperationCount]bool)}
	old := make(operationsRead)
	var err error
	// Damaged lines are skipped here; the run's receipt reports them.
	if o.file, _, err = openLines(filepath.Join(dir, operationsName), maxOperationLine, old.take); err != nil {
		return nil, fmt.Errorf("open operations: %w", err)
	}
	o.compact = o.file.size
	for _, c := range old.list() {
		c.Open = 0 // none is still in progress, because the process that started them has ended
		o.list = append(o.list, &c)
		o.last = c.Number
		o.known[operationKey{c.Site, c.Host, c.URL, c.Op, c.Detail}] = &c
	}
	return o, nil
}

// Observe records an operation at a site.
func (o *operations) Observe(op gat.Operation) {
	if op.Op == gat.OpLogIn && op.URL == "local:" {
		return // the local machine needs no login
	}
	site, host, _ := strings.Cut(op.Site, "/")
	if strings.Contains(op.URL, "+") && host == "head" {
		host = "" // the login host itself, accessed without the scheduler
	}
	o.take(operationKey{site, host, op.URL, op.Op, op.Detail}, op)
}

// Listen records a port that a hub opened.
// The site is empty if the launcher is the hub.
func (o *operations) Listen(site, host, address string) {
	o.take(operationKey{site: site, host: host, op: OpListen, detail: address}, gat.Operation{At: time.Now()})
}

// listening returns the addresses that hubs of a site have listened on for its own pilots.
func (o *operations) listening(site, host string) (list []string) {
	for _, c := range o.all() {
		at, err := netip.ParseAddrPort(c.Detail)
		listensThere := c.Op == OpListen && c.Site == site && c.Host == host
		if listensThere && err == nil && !at.Addr().IsUnspecified() {
			list = append(list, c.Detail)
		}
	}
	return list
}

func (o *operations) take(key operationKey, op gat.Operation) {
	if o == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()

	c := o.known[key]
	if c == nil && len(o.list) >= maxOperations {
		key = operationKey{site: key.site, op: key.op, detail: anyDetail}
		c = o.known[key]
	}
	isNew := c == nil
	if isNew {
		o.last++
		c = &OperationCount{Number: o.last, Site: key.site, Host: key.host, URL: key.url, Op: key.op, Detail: key.detail, First: op.At.UTC()}
		o.list = append(o.list, c)
		o.known[key] = c
	}

	c.add(op)
	o.stale[c] = true
	if isNew || time.Since(o.written) > operationsInterval {
		o.write()
	}
}

// add counts one operation: when it begins, when it ends, or both at once.
func (c *OperationCount) add(op gat.Operation) {
	c.Last = op.At.UTC()
	if !op.StartReported {
		c.Count++
	}
	if op.InProgress {
		c.Open++
		return
	}
	if op.StartReported {
		c.Open--
	}

	c.Seconds = c.Seconds + op.Took.Seconds()
	c.Up = c.Up + op.Up
	c.Down = c.Down + op.Down
	if op.Err != nil {
		c.Failed++
		c.Error = format.Shortened(format.Flat(hint.Of(op.Err).Text()), operationError)
	}
	for _, id := range op.Jobs {
		if len(c.Jobs) < maxOperationJobs && !slices.Contains(c.Jobs, string(id)) {
			c.Jobs = append(c.Jobs, string(id))
		}
	}
}

// operationLine is the form of an entry in the file. If several lines have the same number, the last one
// is valid.
type operationLine struct {
	V int `json:"v"`
	*OperationCount
}

// write writes the changed entries. The caller must hold o.mu. Errors are reported by close.
func (o *operations) write() {
	o.written = time.Now()
	if o.file.size-o.compact > 2*operationsSlack {
		o.file.replace(operationLines(o.list)) //nolint:errcheck // close returns the error
		o.compact = o.file.size
	} else {
		changed := slices.SortedFunc(maps.Keys(o.stale), func(a, b *OperationCount) int { return a.Number - b.Number })
		o.file.write(operationLines(changed), false) //nolint:errcheck // close returns the error
	}
	clear(o.stale)
}

func operationLines(list []*OperationCount) []byte {
	var b []byte
	for _, c := range list {
		line, err := json.Marshal(operationLine{stored.Operations, c})
		if err != nil || len(line) > maxOperationLine {
			continue // unreachable: all fields are bounded
		}
		b = append(append(b, line...), '\n')
	}
	return b
}

// all returns copies of all entries, in order.
func (o *operations) all() []OperationCount {
	if o == nil {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	list := make([]OperationCount, len(o.list))
	for i, c := range o.list {
		list[i] = *c
		list[i].Jobs = slices.Clone(c.Jobs)
	}
	return list
}

// Flush writes all pending changes.
func (o *operations) Flush() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.write()
}

// close writes the pending changes and closes the file.
func (o *operations) close() error {
	if o == nil {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.write()
	if err := o.file.close(); err != nil {
		return fmt.Errorf("write operations: %w", err)
	}
	return nil
}

// operationsRead holds the entries read from an operations log, by number.
type operationsRead map[int]OperationCount

func (r operationsRead) take(line []byte) error {
	var c OperationCount
	entry := operationLine{OperationCount: &c}
	if err := json.Unmarshal(line, &entry); err != nil {
		return err
	}
	if err := stored.Check(entry.V, stored.Operations); err != nil {
		return err
	}
	if entry.V == 0 || c.Number < 1 || c.Number > 2*maxOperations+sites.MaxSites {
		return fmt.Errorf("invalid operation entry: format version %d, number %d", entry.V, c.Number)
	}
	r[c.Number] = c
	return nil
}

func (r operationsRead) list() []OperationCount {
	var list []OperationCount
	for _, n := range slices.Sorted(maps.Keys(r)) {
		list = append(list, r[n])
	}
	return list
}

// readOperations reads a run's operations log, which another process may be writing.
func readOperations(path string) ([]OperationCount, readStats, error) {
	found := make(operationsRead)
	got, err := readFile(path, maxOperationLine, found.take)
	if err != nil {
		err = fmt.Errorf("read operations: %w", err)
	}
	return found.list(), got, err
}
