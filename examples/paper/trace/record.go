//go:build ignore

// Record prints the contents of trace.txt. It solves each position three times and records the shortest
// duration, to reduce the effect of other load on the machine.
package main

import (
	"cmp"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/examples/firstcapture/game"
)

func main() {
	positions := Board().Split(Depth)
	least := make(map[game.Position]time.Duration)
	for range 3 {
		for _, p := range positions {
			began := time.Now()
			p.Solve()
			least[p] = min(time.Since(began), cmp.Or(least[p], time.Hour))
		}
	}
	for _, p := range positions {
		if took, ok := least[p]; ok {
			fmt.Println(p.Solve().Number(), took.Nanoseconds())
			delete(least, p)
		}
	}
}
