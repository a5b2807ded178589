package job

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestWhenHubsCache(t *testing.T) {
	const early, late = time.Second, time.Minute
	var (
		fetching = siteUse{workers: 1, usedAt: early}
		running  = siteUse{workers: 1, running: 1, usedAt: early}
		crashed  = siteUse{usedAt: late - time.Second}
	)
	for name, tt := range map[string]struct {
		size           int64
		use            siteUse
		queue, started bool
		age            time.Duration
		want           bool
	}{
		"tiny, while pilots fetch":      {size: tinyJob, use: fetching, age: early, want: true},
		"small, while pilots fetch":     {size: smallJob, use: fetching, age: late},
		"small, before pilots start":    {size: smallJob, age: early},
		"small, after a crash":          {size: smallJob, use: crashed, queue: true, age: late},
		"small, in a queue":             {size: smallJob, queue: true, age: early, want: true},
		"small, running":                {size: smallJob, use: running, age: early, want: true},
		"large, in a queue for a while": {size: 2 * spareJob, queue: true, age: late, want: true},
		"large, just submitted":         {size: spareJob, queue: true, age: early},
		"large, just started":           {size: spareJob, use: running, age: early},
		"large, at a spare site":        {size: 2 * spareJob, started: true, age: late},
	} {
		spec := &Spec{Beat: maxBeat, Program: wire.Program{Size: tt.size}}
		if got := tt.use.cachesNow(spec, Terms{Queue: tt.queue}, tt.started, tt.age); got != tt.want {
			t.Errorf("%s: cachesNow = %t, want %t", name, got, tt.want)
		}
	}
}
