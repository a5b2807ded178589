//go:build linux

package executor

import (
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// Thread pools and Java heaps fit the worker, unless the user has chosen their sizes.
func TestFitToShare(t *testing.T) {
	const heap, processors = "-Xmx448m", "-XX:ActiveProcessorCount="
	x := newExecutor(t, 2) // with 512 MiB for each slot
	x.Offer.Cores = 8

	for name, tt := range map[string]struct {
		kind    launchKind
		size    int
		program wire.Program
		env     string
		want    [3]string // OMP_NUM_THREADS, JAVA_TOOL_OPTIONS and JDK_JAVA_OPTIONS
	}{
		"only worker":    {kindWorker, 1, wire.Program{}, "", [3]string{}},
		"memory":         {kindWorker, 1, wire.Program{Memory: 200 << 20}, "", [3]string{"", "-Xmx136m", ""}},
		"cores":          {kindWorker, 1, wire.Program{Cores: 3}, "", [3]string{"3", heap, processors + "3"}},
		"task":           {kindSweep, 1, wire.Program{}, "", [3]string{"4", heap, processors + "4"}},
		"rank":           {kindWorker, 2, wire.Program{Once: &wire.Once{}}, "", [3]string{"1", heap, processors + "1"}},
		"task of MPI":    {kindSweep, 1, wire.Program{Cores: 7, Ranks: 2}, "", [3]string{"3", heap, processors + "3"}},
		"many ranks":     {kindSweep, 1, wire.Program{Cores: 2, Ranks: 8}, "", [3]string{"1", heap, processors + "1"}},
		"jar":            {kindSweep, 1, wire.Program{Runtime: "jvm"}, "", [3]string{"4", "", ""}},
		"script of MPI":  {kindWorker, 1, wire.Program{Cores: 4, Script: &wire.Script{Processes: 4}}, "", [3]string{}},
		"user's sizes":   {kindSweep, 1, wire.Program{}, "OMP_NUM_THREADS=7 JDK_JAVA_OPTIONS=-Xmx1g", [3]string{"7", "", processors + "4 -Xmx1g"}},
		"user's initial": {kindSweep, 1, wire.Program{Argv: []string{"java", "-Xms2g"}}, "", [3]string{"4", "", processors + "4"}},
		"turned off":     {kindSweep, 1, wire.Program{}, "JAVA_TOOL_OPTIONS= JDK_JAVA_OPTIONS=", [3]string{"4", "", ""}},
	} {
		a, ctx := newAttempt(t.Context(), x, core.Start{Slots: []int{0}, Size: tt.size, Program: &tt.program})
		w, l := a.newLaunch()
		l.kind = tt.kind
		l.spec.Env = append(strings.Fields(tt.env), "A=b")
		_, err := fitToShare(ctx, *w, l)

		env := l.spec.Env
		got := [3]string{valueOf(env, "OMP_NUM_THREADS"), valueOf(env, "JAVA_TOOL_OPTIONS"), valueOf(env, "JDK_JAVA_OPTIONS")}
		if err != nil || got != tt.want {
			t.Errorf("%s: got %q, %v; want %q", name, got, err, tt.want)
		}
	}
}
