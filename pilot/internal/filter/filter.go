//go:build linux && (amd64 || arm64)

package filter

import (
	"cmp"
	"fmt"
	"math"
	"runtime"
	"slices"
	"unsafe"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// A Filter decides what happens to each system call.
type Filter struct {
	// Rules are tried in order. The first one that applies decides.
	Rules []Rule
	// Default is the action if no rule applies. That includes all calls of another ABI, such as i386 or x32,
	// because their numbers have other meanings.
	Default Action
}

// A Rule applies to a system call if all of its conditions hold.
type Rule struct {
	Call   uint32
	Action Action
	When   []Condition
}

// An Action is the result of a filter.
type Action uint32

const (
	// Allow runs the system call.
	Allow Action = unix.SECCOMP_RET_ALLOW
	// Notify passes the system call to the process that has the filter's listener; see seccomp_unotify(2).
	Notify Action = unix.SECCOMP_RET_USER_NOTIF
)

// Return returns the action that answers a system call with errno, without running it. An errno of 0 is success.
func Return(errno unix.Errno) Action { return unix.SECCOMP_RET_ERRNO | Action(errno) }

// A Condition tests the low 32 bits of an argument. The kernel ignores the other bits of an int, so a program
// could set them to evade a rule.
type Condition struct{ arg, mask, low, high uint32 }

// Is holds if an argument has a value. The first argument is 0.
func Is(arg, value uint32) Condition { return Between(arg, value, value) }

// Between holds if an argument is at least low and at most high.
func Between(arg, low, high uint32) Condition { return Condition{arg, math.MaxUint32, low, high} }

// Has holds if an argument has all bits of flags.
func Has(arg, flags uint32) Condition { return Masked(arg, flags, flags) }

// Masked holds if the bits of an argument that are in mask have a value.
func Masked(arg, mask, value uint32) Condition { return Condition{arg, mask, value, value} }

// Install adds f to the filters of the calling thread. The caller must be locked to its thread, and must have set
// no_new_privs. The flags and the result are those of seccomp(2).
func (f Filter) Install(flags uintptr) (int, error) {
	code, err := bpf.Assemble(f.compile())
	if err != nil {
		return 0, err
	}

	// A RawInstruction has the layout of a struct sock_filter.
	program := unix.SockFprog{Len: uint16(len(code)), Filter: (*unix.SockFilter)(unsafe.Pointer(&code[0]))}
	result, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return 0, fmt.Errorf("install a seccomp filter: %w", errno)
	}
	return int(result), nil
}

// Offsets in struct seccomp_data.
const numberOffset, architectureOffset, argumentsOffset = 0, 4, 16

type block = []bpf.Instruction

// compile returns the program for f. Every sandboxed task compiles and installs a filter, and the kernel then runs
// it once for each system call to fill a cache. So the program is a binary search in few ranges of numbers.
func (f Filter) compile() block {
	native := uint32(unix.AUDIT_ARCH_X86_64)
	if runtime.GOARCH == "arm64" {
		native = unix.AUDIT_ARCH_AARCH64
	}
	return slices.Concat(
		block{load(architectureOffset)},
		onlyIf(bpf.JumpNotEqual, native, f.decide(nil)),
		block{load(numberOffset)},
		f.search(f.spans()))
}

// A span is a range of system calls that have the same rules. It ends where the next span begins.
type span struct {
	first uint32
	rules []Rule
}

// spans divides all numbers of system calls into spans, in ascending order.
func (f Filter) spans() []span {
	rules := slices.Clone(f.Rules)
	slices.SortStableFunc(rules, func(a, b Rule) int { return cmp.Compare(a.Call, b.Call) })

	var spans []span
	var next uint32 // the first call that is in no span yet
	for len(rules) > 0 {
		call := rules[0].Call
		n := 1
		for n < len(rules) && rules[n].Call == call {
			n++
		}
		if call > next {
			spans = append(spans, span{first: next})
		}
		if call > next || call == 0 || !haveSameResult(spans[len(spans)-1].rules[0], rules[0]) {
			spans = append(spans, span{call, rules[:n]})
		}
		next = call + 1
		rules = rules[n:]
	}
	return append(spans, span{first: next})
}

func haveSameResult(a, b Rule) bool {
	return len(a.When) == 0 && len(b.When) == 0 && a.Action == b.Action
}

// search returns the code that finds the span of the loaded number, and applies its rules.
func (f Filter) search(spans []span) block {
	if len(spans) == 1 {
		return f.decide(spans[0].rules)
	}
	low := spans[:len(spans)/2]
	high := spans[len(spans)/2:]
	return append(onlyIf(bpf.JumpLessThan, high[0].first, f.search(low)), f.search(high)...)
}

// decide returns the code for the rules of one system call. Every path through it returns an action.
func (f Filter) decide(rules []Rule) block {
	if len(rules) == 0 {
		return block{bpf.RetConstant{Val: uint32(f.Default)}}
	}
	code := block{bpf.RetConstant{Val: uint32(rules[0].Action)}}
	if len(rules[0].When) == 0 {
		return code
	}

	for _, c := range rules[0].When {
		if c.low == c.high {
			code = onlyIf(bpf.JumpEqual, c.low, code)
		} else {
			code = onlyIf(bpf.JumpGreaterOrEqual, c.low, onlyIf(bpf.JumpLessOrEqual, c.high, code))
		}
		if c.mask != math.MaxUint32 {
			code = append(block{bpf.ALUOpConstant{Op: bpf.ALUOpAnd, Val: c.mask}}, code...)
		}
		code = append(block{load(argumentsOffset + 8*c.arg)}, code...)
	}
	return append(code, f.decide(rules[1:])...)
}

func load(offset uint32) bpf.Instruction { return bpf.LoadAbsolute{Off: offset, Size: 4} }

// onlyIf returns code that skips body unless the loaded value passes a test.
func onlyIf(test bpf.JumpTest, value uint32, body block) block {
	if len(body) > math.MaxUint8 { // too far for a conditional jump
		return append(block{bpf.JumpIf{Cond: test, Val: value, SkipTrue: 1}, bpf.Jump{Skip: uint32(len(body))}}, body...)
	}
	return append(block{bpf.JumpIf{Cond: test, Val: value, SkipFalse: uint8(len(body))}}, body...)
}
