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
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// Bounds on what is written down of operations.
const (
	maxOperations    = 8192            // different ones; of more, only the kind is told
	maxOperationJobs = 64              // identifiers of jobs named with one
	operationsEvery  = 5 * time.Second // between two times that repeated ones are written down
	maxOperationLine = 64 << 10        // bytes
	operationsSlack  = 1 << 20         // bytes of the file that may be out of date
	operationError   = 300             // bytes kept of an error
	anyDetail        = "(many others)" // of operations past the bound
	operationsName   = "operations.jsonl"
)

// OpListen is the operation of a hub that opens a port.
const OpListen gat.Op = "listen"

// OperationCount is what was done at one host of a site, equal operations counted
// together.
type OperationCount struct {
	Number int       `json:"n"` // from 1, in order of their beginnings
	Site   string    `json:"site"`
	Host   string    `json:"host,omitempty"` // behind the site's own; empty for that one
	URL    string    `json:"url,omitempty"`
	Op     gat.Op    `json:"op"` // an operation of a [gat.Site], or [OpListen]
	Detail string    `json:"detail,omitempty"`
	Jobs   []string  `json:"jobs,omitempty"` // the first of them
	Count  int       `json:"count"`
	Failed int       `json:"failed,omitempty"` // of Count
	Open   int       `json:"open,omitempty"`   // of Count: not ended when this was written
	Up     int64     `json:"up,omitempty"`     // bytes to the site; what is open is counted at its end
	Down   int64     `json:"down,omitempty"`   // bytes from there
	First  time.Time `json:"first"`            // beginning of the first
	Last   time.Time `json:"last"`             // beginning of the last
	Took   float64   `json:"took_s"`           // all of them together
	Error  string    `json:"error,omitempty"`  // of the last that failed
}

// operationKey tells operations apart.
type operationKey struct {
	site, host, url string
	op              gat.Op
	detail          string
}

// operations is the book of what a run did at its sites, kept in a file of the run's
// state directory. An operation is written down when it begins, or ends at once, for
// the first time; of those that are repeated the counts follow within some seconds.
// Its methods may be called from any goroutine; a nil book takes nothing down.
type operations struct {
	mu      sync.Mutex
	file    *lineFile
	list    []*OperationCount
	last    int // number of the newest
	known   map[operationKey]*OperationCount
	stale   map[*OperationCount]bool // not yet written as it is now
	written time.Time
	compact int64 // size of the file when it had each entry once, or was opened
}

// openOperations opens the book of a run for more; it is made, with mode 0600, if it
// does not exist.
func openOperations(dir string) (*operations, error) {
	o := &operations{known: make(map[operationKey]*OperationCount), stale: make(map[*OperationCount]bool)}
	old := make(operationsRead)
	var err error
	if o.file, _, err = openLines(filepath.Join(dir, operationsName), maxOperationLine, old.take); err != nil { // damage is told by the receipt
		return nil, fmt.Errorf("open operations: %w", err)
	}
	o.compact = o.file.size
	for _, c := range old.list() {
		c.Open = 0 // whoever had it open is gone
		o.list, o.last = append(o.list, &c), c.Number
		o.known[operationKey{c.Site, c.Host, c.URL, c.Op, c.Detail}] = &c
	}
	return o, nil
}

// Observe takes down an operation at a site.
func (o *operations) Observe(op gat.Operation) {
	if op.Op == gat.OpLogIn && op.URL == "local:" {
		return // it is no login: there is nobody to let us in
	}
	site, host, _ := strings.Cut(op.Site, "/")
	if strings.Contains(op.URL, "+") && host == "head" {
		host = "" // the same host, without its queueing system
	}
	o.take(operationKey{site, host, op.URL, op.Op, op.Detail}, op)
}

// Listen takes down a port that a hub opened.
func (o *operations) Listen(site, host, address string) {
	o.take(operationKey{site: site, host: host, op: OpListen, detail: address}, gat.Operation{At: time.Now()})
}

// listening returns the addresses that hubs of a site have listened on for its own pilots.
func (o *operations) listening(site string) (list []string) {
	for _, c := range o.all() {
		if at, err := netip.ParseAddrPort(c.Detail); err == nil && c.Site == site && c.Op == OpListen && !at.Addr().IsUnspecified() {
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
		o.list, o.known[key] = append(o.list, c), c
	}
	c.add(op)
	o.stale[c] = true
	if isNew || time.Since(o.written) > operationsEvery {
		o.write()
	}
}

// add counts one operation: when it begins, when it ends, or both at once.
func (c *OperationCount) add(op gat.Operation) {
	c.Last = op.At.UTC()
	if !op.Told {
		c.Count++
	}
	if op.Going {
		c.Open++
		return
	}
	if op.Told {
		c.Open--
	}
	c.Up, c.Down, c.Took = c.Up+op.Up, c.Down+op.Down, c.Took+op.Took.Seconds()
	if op.Err != nil {
		c.Failed++
		c.Error = format.Shortened(format.OneLine(op.Err), operationError)
	}
	for _, id := range op.Jobs {
		if len(c.Jobs) < maxOperationJobs && !slices.Contains(c.Jobs, string(id)) {
			c.Jobs = append(c.Jobs, string(id))
		}
	}
}

// operationLine is the form of an entry in the file: the last one of a number counts.
type operationLine struct {
	V int `json:"v"`
	*OperationCount
}

// write writes down what changed. The lock is held. Its error is told at the end.
func (o *operations) write() {
	o.written = time.Now()
	if o.file.size-o.compact > 2*operationsSlack {
		o.file.replace(operationLines(o.list)) //nolint:errcheck // kept by the file
		o.compact = o.file.size
	} else {
		changed := slices.SortedFunc(maps.Keys(o.stale), func(a, b *OperationCount) int { return a.Number - b.Number })
		o.file.write(operationLines(changed), false) //nolint:errcheck // kept by the file
	}
	clear(o.stale)
}

func operationLines(list []*OperationCount) []byte {
	var b []byte
	for _, c := range list {
		line, err := json.Marshal(operationLine{1, c})
		if err != nil || len(line) > maxOperationLine {
			continue // cannot be: all its fields are bounded
		}
		b = append(append(b, line...), '\n')
	}
	return b
}

// all returns what was done, in order.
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

// Flush writes down what is not yet.
func (o *operations) Flush() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.write()
}

// close writes down the rest.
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

// operationsRead are the entries that were read of a book, by their numbers.
type operationsRead map[int]OperationCount

func (r operationsRead) take(line []byte) error {
	var c OperationCount
	entry := operationLine{OperationCount: &c}
	if err := json.Unmarshal(line, &entry); err != nil {
		return err
	}
	if entry.V != 1 || c.Number < 1 || c.Number > 2*maxOperations+sites.MaxSites {
		return fmt.Errorf("no operation of this version: version %d, number %d", entry.V, c.Number)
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

// readOperations reads the book of a run, also one that is being written.
func readOperations(path string) ([]OperationCount, reading, error) {
	found := make(operationsRead)
	got, err := readFile(path, maxOperationLine, found.take)
	if err != nil {
		err = fmt.Errorf("read operations: %w", err)
	}
	return found.list(), got, err
}
