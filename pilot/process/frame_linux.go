package process

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// frameKind is the type of a frame between the pilot and a guard. Orders travel over a stream socket, and
// replies over a pipe. A frame has four bytes with the length of the rest, one byte with the kind, and
// then its fields as uvarints and length-prefixed strings. Both ends are the same program, so the format
// has no version. A malformed frame still makes the guard exit.
//
//	pilot → guard   launch, with the descriptors of stdout, stderr and perhaps stdin
//	                kill, leave
//	guard → pilot   started or refused, then exited
//
// For a worker that exits immediately, started and exited are sent in one write.
type frameKind byte

const (
	frameLaunch  frameKind = iota + 1 // start a worker; fields: seq, flags, umask, limits, program, dir, results, group, argv, common (unless keepCommon is set), env
	frameKill                         // stop the worker; fields: seq, grace period in ns
	frameLeave                        // make the guard exit and leave the cleanup to the pilot; no fields
	frameStarted                      // the worker has started; fields: seq, pid
	frameRefused                      // the worker could not be started; fields: seq, errno
	frameExited                       // the worker has ended; fields: seq, wait status, killed, strays killed, strays left, user ns, system ns, maxrss, unfinished files
)

const (
	frameHeader    = 5
	withStdin      = 1 // flag bits of a frameLaunch
	keepCommon     = 2
	withSignalPipe = 4
)

var errFrame = errors.New("malformed frame")

type launch struct {
	seq          uint64
	stdin        bool
	signalPipe   bool
	unshare      uintptr           // see Spec.Unshare
	overlayfs    mountns.Overlayfs // mounted before the start, if it has an upper layer
	view         mountns.View      // likewise, if it has a path
	umask        disk.Umask
	limits       []Limit
	program, dir string
	resultDirs   []string
	group        string // directory of the worker's control group; "" for none
	argv, env    []string
	common       []string // environment variables that precede env, and that consecutive workers often share
	keep         bool     // reuse the common variables of the previous launch
}

type exited struct {
	seq          uint64
	status       uint64 // as returned by wait(2)
	killed       bool
	strays, left uint64
	user, system uint64 // CPU time in nanoseconds
	maxRSS       uint64 // bytes
	unfinished   []string
}

// frame starts a frame in b. The caller must finish it with [seal].
func frame(b []byte, k frameKind) []byte { return append(b[:0], 0, 0, 0, 0, byte(k)) }

func seal(b []byte) []byte {
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	return b
}

func appendStrings(b []byte, list []string) []byte {
	b = binary.AppendUvarint(b, uint64(len(list)))
	for _, s := range list {
		b = appendString(b, s)
	}
	return b
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func numbers(b []byte, k frameKind, n ...uint64) []byte {
	b = frame(b, k)
	for _, v := range n {
		b = binary.AppendUvarint(b, v)
	}
	return seal(b)
}

func (l launch) append(b []byte) []byte {
	b = frame(b, frameLaunch)
	b = binary.AppendUvarint(b, l.seq)

	var flags uint64
	if l.stdin {
		flags = withStdin
	}
	if l.keep {
		flags |= keepCommon
	}
	if l.signalPipe {
		flags |= withSignalPipe
	}
	b = binary.AppendUvarint(b, flags)
	b = binary.AppendUvarint(b, uint64(l.unshare))
	b = binary.AppendUvarint(b, uint64(l.umask))

	b = binary.AppendUvarint(b, uint64(len(l.limits)))
	for _, limit := range l.limits {
		b = binary.AppendUvarint(b, uint64(limit.Resource))
		b = binary.AppendUvarint(b, limit.Soft)
	}

	b = appendString(b, l.program)
	b = appendString(b, l.dir)
	b = appendStrings(b, l.resultDirs)
	b = appendString(b, l.group)
	b = appendString(b, l.overlayfs.Lower)
	b = appendString(b, l.overlayfs.Upper)
	b = appendString(b, l.overlayfs.Work)
	for _, path := range []string{l.view.Path, l.view.Real, l.view.Name, l.view.Covered, l.view.Cover} {
		b = appendString(b, path)
	}
	b = appendStrings(b, l.view.Kept)

	b = appendStrings(b, l.argv)
	if !l.keep {
		b = appendStrings(b, l.common)
	}
	b = appendStrings(b, l.env)
	return seal(b)
}

func (e exited) append(b []byte) []byte {
	var killed uint64
	if e.killed {
		killed = 1
	}
	b = numbers(b, frameExited, e.seq, e.status, killed, e.strays, e.left, e.user, e.system, e.maxRSS)
	return seal(appendStrings(b, e.unfinished))
}

// frameLen returns the total length of the frame at the start of b, or 0 if b does not contain a whole
// header.
func frameLen(b []byte) (int, error) {
	if len(b) < frameHeader {
		return 0, nil
	}
	n := binary.BigEndian.Uint32(b)
	if n < 1 || n > maxFrame {
		return 0, fmt.Errorf("%w: length %d", errFrame, n)
	}
	return int(n) + 4, nil
}

// fields decodes the body of a frame. After the first error, all methods return zero values.
type fields struct {
	b   []byte
	err error
}

func (f *fields) number() uint64 {
	v, n := binary.Uvarint(f.b)
	if n <= 0 {
		f.b = nil
		f.err = errFrame
		return 0
	}
	f.b = f.b[n:]
	return v
}

func (f *fields) string() string {
	n := f.number()
	if n > uint64(len(f.b)) {
		f.b = nil
		f.err = errFrame
		return ""
	}
	s := string(f.b[:n])
	f.b = f.b[n:]
	return s
}

func (f *fields) strings() []string {
	n := f.number()
	if n > uint64(len(f.b)) { // each string takes at least one byte
		f.b = nil
		f.err = errFrame
		return nil
	}
	list := make([]string, n)
	for i := range list {
		list[i] = f.string()
	}
	return list
}

func (f *fields) launch() launch {
	l := launch{seq: f.number()}
	flags := f.number()
	l.stdin = flags&withStdin != 0
	l.keep = flags&keepCommon != 0
	l.signalPipe = flags&withSignalPipe != 0
	l.unshare = uintptr(f.number())
	l.umask = disk.Umask(f.number())
	for n := f.number(); n > 0 && f.err == nil; n-- {
		l.limits = append(l.limits, Limit{Resource: int(f.number()), Soft: f.number()})
	}
	l.program = f.string()
	l.dir = f.string()
	l.resultDirs = f.strings()
	l.group = f.string()
	l.overlayfs = mountns.Overlayfs{Lower: f.string(), Upper: f.string(), Work: f.string()}
	for _, path := range []*string{&l.view.Path, &l.view.Real, &l.view.Name, &l.view.Covered, &l.view.Cover} {
		*path = f.string()
	}
	l.view.Kept = f.strings()
	l.argv = f.strings()
	if !l.keep {
		l.common = f.strings()
	}
	l.env = f.strings()
	return l
}

// exited decodes the fields that follow seq.
func (f *fields) exited(seq uint64) exited {
	return exited{
		seq:    seq,
		status: f.number(),
		killed: f.number() != 0,
		strays: f.number(),
		left:   f.number(),
		user:   f.number(),
		system: f.number(),
		maxRSS: f.number(),

		unfinished: f.strings(),
	}
}

func (e exited) exit() Exit {
	x := Exit{
		Killed: e.killed,
		Strays: int(e.strays),
		Left:   int(e.left),
		User:   time.Duration(e.user),
		System: time.Duration(e.system),
		MaxRSS: int64(e.maxRSS),
	}
	if len(e.unfinished) > 0 {
		x.Unfinished = e.unfinished
	}
	switch ws := syscall.WaitStatus(e.status); {
	case ws.Signaled():
		x.Signal = ws.Signal()
		x.Code = -1
		x.SignalName = unix.SignalName(x.Signal)
		if x.SignalName == "" {
			x.SignalName = "signal " + strconv.Itoa(int(x.Signal)) // a real-time signal
		}
	default:
		x.Code = ws.ExitStatus()
	}
	return x
}
