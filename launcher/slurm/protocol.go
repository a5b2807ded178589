package slurm

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/jobscript"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Variable names the directory of the queue that the commands use.
const Variable = "ZORILLA_SLURM"

// Names in that directory.
const (
	binName     = "bin"
	socketName  = "queue.sock"
	scriptsName = "scripts"
)

// patience bounds a request that does not wait for a job.
const patience = time.Minute

// Records returns the directory of the records of all queues.
func Records() (string, error) {
	state, err := record.StateDir()
	return filepath.Join(state, "slurm"), err
}

// LeavePath takes our commands off the PATH of this process: a site's scheduler is the real one.
func LeavePath() {
	if dir := os.Getenv(Variable); dir != "" {
		ours := func(bin string) bool { return filepath.Dir(filepath.Dir(bin)) == filepath.Dir(dir) }
		os.Setenv("PATH", strings.Join(slices.DeleteFunc(filepath.SplitList(os.Getenv("PATH")), ours), string(os.PathListSeparator)))
		os.Unsetenv(Variable)
	}
}

// A Submission is one call of sbatch or srun.
type Submission struct {
	Script jobscript.Script
	Text   string     // of the script
	Args   []string   // for the script
	Dir    string     // of the call; absolute
	Env    []string   // of the call
	Umask  disk.Umask // of the call

	Dependency, Partition, Comment string
	Hold                           bool
	Begin                          time.Time

	Wait     bool // the last reply comes when the job has ended
	Attached bool // also, its output goes to the caller, and it ends with the caller
}

// An Action is what a request asks for.
type Action int

// The actions.
const (
	Flush Action = iota // bring the record up to date
	Submit
	Cancel
	Signal
	Hold
	Release
	ListHosts
)

// A Request is what a command sends to a queue.
type Request struct {
	Action     Action
	Submission *Submission
	Jobs       []int    // their numbers
	Signal     []string // options for the scancel at the worker
}

// A Reply is one of a queue's answers to a request.
type Reply struct {
	Number         int // of a job that was accepted
	Stdout, Stderr []byte

	Last      bool
	Error     string
	Exit      int
	Unwritten string // lines that the record lacks
	Hosts     []Host
}

// A Host is one pilot of the session.
type Host struct {
	Name                   string
	Cores, Megabytes, GPUs int
}

// ErrEnded says that a queue's process is not there.
var ErrEnded = errors.New(`the "zorilla slurm" that this command belongs to has ended; start another`)

// Ask sends a request to the queue in a directory, and returns its last reply. Each gets the others.
func Ask(dir string, request Request, each func(Reply)) (Reply, error) {
	conn, err := record.DialIn(context.Background(), dir, socketName)
	if err != nil {
		return Reply{}, fmt.Errorf("%w (%w)", ErrEnded, err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(patience)) //nolint:errcheck // reading tells
	err = gob.NewEncoder(conn).Encode(request)
	for replies := gob.NewDecoder(conn); err == nil; {
		var r Reply
		switch err = replies.Decode(&r); {
		case err != nil:
		case r.Error != "":
			return r, errors.New(r.Error)
		case r.Last:
			return r, nil
		default:
			each(r)
			err = conn.SetDeadline(time.Time{}) // a job takes its time
		}
	}
	return Reply{}, fmt.Errorf(`"zorilla slurm" does not answer: %w`, err)
}

// serve answers one command.
func (q *Queue) serve(conn net.Conn) {
	defer conn.Close()
	var request Request
	conn.SetReadDeadline(time.Now().Add(patience)) //nolint:errcheck // reading tells
	if gob.NewDecoder(conn).Decode(&request) != nil {
		return
	}
	q.serving.RLock()
	defer q.serving.RUnlock()
	// A caller that does not read must not keep the queue from ending.
	defer context.AfterFunc(q.closing, func() { conn.SetWriteDeadline(time.Now().Add(5 * time.Second)) })() //nolint:errcheck // it has gone
	replies := gob.NewEncoder(conn)
	send := func(r Reply) { replies.Encode(r) } //nolint:errcheck // the command has gone
	last := Reply{Last: true}
	var err error
	switch request.Action {
	case Flush:
		q.change(func() { last.Unwritten = q.log.Unwritten() })
	case Submit:
		last.Exit, err = q.serveSubmit(conn, request.Submission, send)
	case Cancel:
		q.each(request.Jobs, q.cancel)
	case Hold, Release:
		q.each(request.Jobs, func(j *job) { j.held = request.Action == Hold })
	case Signal:
		err = q.signal(request.Jobs, request.Signal)
	case ListHosts:
		last.Hosts, err = q.hosts()
	}
	if err != nil {
		last.Error = err.Error()
	}
	send(last)
}

// serveSubmit returns the job's exit status, if the caller waits for that.
func (q *Queue) serveSubmit(conn net.Conn, s *Submission, send func(Reply)) (int, error) {
	b, err := q.submit(s, send)
	if err != nil {
		return 0, err
	}
	if send(Reply{Number: b.jobs[0].Array}); !s.Wait {
		return 0, nil
	}
	gone := make(chan struct{})
	go func() { // it ends with the connection
		defer close(gone)
		conn.SetReadDeadline(time.Time{}) //nolint:errcheck // reading tells
		io.Copy(io.Discard, conn)         //nolint:errcheck // any end counts
	}()
	select {
	case <-b.done:
		return b.exit, nil
	case <-gone:
	}
	if s.Attached {
		q.each([]int{b.jobs[0].Number}, q.cancel)
	}
	return 0, nil
}

func (q *Queue) hosts() (list []Host, err error) {
	info, err := q.Info(q.life)
	for _, p := range info.Pilots {
		list = append(list, Host{hostName(p.Name), int(max(p.Offer.Cores, p.Offer.Slots)), int(p.Offer.Memory >> 20), int(p.Offer.GPUs)})
	}
	return list, err
}

// hostName makes one word of the name that a pilot has given itself: programs parse our tables.
func hostName(name string) string {
	return strings.Map(func(r rune) rune {
		if r <= ' ' || r > 'z' || r == '^' || r == ',' {
			return '_'
		}
		return r
	}, name)
}
