//go:build linux && (amd64 || arm64)

package filter

import (
	"encoding/binary"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// interpret is the specification of a filter.
func interpret(f Filter, call uint32, args [6]uint64) Action {
	fails := func(c Condition) bool {
		value := uint32(args[c.arg]) & c.mask
		return value < c.low || value > c.high
	}
	for _, r := range f.Rules {
		if r.Call == call && !slices.ContainsFunc(r.When, fails) {
			return r.Action
		}
	}
	return f.Default
}

func run(t *testing.T, vm *bpf.VM, architecture, call uint32, args [6]uint64) Action {
	words := []uint32{call, architecture, 0, 0}
	for _, arg := range args {
		words = append(words, uint32(arg), uint32(arg>>32))
	}
	var data []byte
	for _, word := range words {
		data = binary.BigEndian.AppendUint32(data, word) // the VM loads in network order
	}
	action, err := vm.Run(data)
	if err != nil {
		t.Fatal(err)
	}
	return Action(action)
}

// randomFilter uses only small numbers, so that arguments often equal the numbers of calls.
func randomFilter(r *rand.Rand) Filter {
	actions := []Action{Allow, Notify, Return(0), Return(unix.EPERM)}
	f := Filter{Default: actions[r.IntN(len(actions))]}
	for range r.IntN(1 << r.IntN(9)) {
		rule := Rule{Call: r.Uint32N(8), Action: actions[r.IntN(len(actions))]}
		for range r.IntN(4) {
			arg := r.Uint32N(6)
			a := r.Uint32N(8)
			b := r.Uint32N(8)
			rule.When = append(rule.When, []Condition{Is(arg, a), Between(arg, a, b), Has(arg, a), Masked(arg, a, a&b)}[r.IntN(4)])
		}
		f.Rules = append(f.Rules, rule)
	}
	return f
}

func TestProgramFollowsRules(t *testing.T) {
	native := map[string]uint32{"amd64": unix.AUDIT_ARCH_X86_64, "arm64": unix.AUDIT_ARCH_AARCH64}[runtime.GOARCH]
	r := rand.New(rand.NewPCG(1, 2))
	for range 500 {
		f := randomFilter(r)
		vm, err := bpf.NewVM(f.compile())
		if err != nil {
			t.Fatalf("%+v: %v", f, err)
		}
		for range 100 {
			call := r.Uint32N(10)
			var args [6]uint64
			for i := range args {
				args[i] = r.Uint64N(8) | r.Uint64N(2)<<32
			}
			if got, want := run(t, vm, native, call, args), interpret(f, call, args); got != want {
				t.Fatalf("%+v: call %d%v: got %#x, want %#x", f, call, args, got, want)
			}
			for _, foreign := range [][2]uint32{{unix.AUDIT_ARCH_I386, call}, {unix.AUDIT_ARCH_ARM, call}, {native, call | 1<<30}} {
				if got := run(t, vm, foreign[0], foreign[1], args); got != f.Default {
					t.Fatalf("%+v: architecture and call %#x: got %#x, want the default", f, foreign, got)
				}
			}
		}
	}
}
