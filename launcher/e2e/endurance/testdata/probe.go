package main

import (
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"runtime/pprof"
	"syscall"
)

// probeDir is set by the linker.
var probeDir string

// The endurance test adds this file to zorilla and zorilla-pilot. After signal 40, the process writes its
// profiles to probeDir, and then the file PID with its live heap in KiB and its number of goroutines.
func init() {
	requests := make(chan os.Signal, 1)
	signal.Notify(requests, syscall.Signal(40))
	go func() {
		for range requests {
			runtime.GC()
			runtime.GC() // the second collection empties each sync.Pool
			var m runtime.MemStats
			runtime.ReadMemStats(&m)

			path := fmt.Sprint(probeDir, "/", os.Getpid())
			for _, name := range []string{"goroutine", "heap"} {
				if f, err := os.Create(path + "." + name); err == nil {
					pprof.Lookup(name).WriteTo(f, 1)
					f.Close()
				}
			}
			os.WriteFile(path, fmt.Appendln(nil, m.HeapAlloc>>10, runtime.NumGoroutine()), 0o644)
		}
	}()
}
