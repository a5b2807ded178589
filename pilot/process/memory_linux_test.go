package process_test

import (
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/pilot/process"
)

const mib = 1 << 20

// memoryMain maps size MiB of the given kind of memory, and holds it for the duration in $HOLD.
func memoryMain(kind, file, size string) int {
	n, _ := strconv.Atoi(size)
	n *= mib
	fd := -1
	flags := syscall.MAP_PRIVATE | syscall.MAP_ANON
	if kind == "file" {
		f, err := os.OpenFile(file, os.O_RDWR, 0)
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		fd = int(f.Fd())
		flags = syscall.MAP_SHARED
	}
	b, err := syscall.Mmap(fd, 0, n, syscall.PROT_READ|syscall.PROT_WRITE, flags)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	sum := byte(0)
	for i := 0; kind != "reserve" && i < n; i += 4096 {
		if kind == "touch" {
			b[i] = 1
		}
		sum += b[i]
	}
	hold, _ := time.ParseDuration(os.Getenv("HOLD"))
	<-time.After(hold)
	runtime.KeepAlive(sum) // the reads must not be optimised away
	fmt.Println("kept", 0)
	return 0
}

// The limit applies to the total memory of a worker's processes. Untouched and file-backed pages do not
// count, and shared pages count once.
func TestMemory(t *testing.T) {
	zeros := func(dir string) string {
		name := filepath.Join(dir, fmt.Sprintf("zorilla-test-%d", os.Getpid()))
		if err := os.WriteFile(name, make([]byte, 150*mib), 0o600); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { os.Remove(name) })
		return name
	}
	onDisk := zeros(t.TempDir())
	shared := zeros("/dev/shm")
	for _, tt := range []struct {
		name, script string
		limit        int64
		over         bool
	}{
		{"one", `"$0" memory touch - 300`, 100, true},
		{"all together", `"$0" memory touch - 80 & "$0" memory touch - 80 & "$0" memory touch - 80 & wait`, 200, true},
		{"in a session of its own", `setsid "$0" memory touch - 300 & sleep 5`, 100, true},
		{"enough", `"$0" memory touch - 100`, 200, false},
		{"reserved", `"$0" memory reserve - 4000`, 100, false},
		{"a file", `"$0" memory file ` + onDisk + ` 150`, 100, false},
		{"shared", `"$0" memory file ` + shared + ` 150 & "$0" memory file ` + shared + ` 150 & "$0" memory file ` + shared + ` 150 & wait`, 300, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			sup := open(t, 1)
			sup.OnlyWatch()
			hold := "1500ms" // longer than the longest interval between measurements
			if tt.over {
				hold = "20s" // the supervisor kills it much sooner
			}
			s := sh("w", "export HOLD="+hold+"; "+tt.script)
			s.Argv = append(s.Argv, self())
			s.Memory = tt.limit * mib
			p := start(t, sup, s)
			out, serr := drain(p)
			e := exit(t, p)
			if e.OverMemory != tt.over || e.OverMemory != (e.Memory > s.Memory) || (!tt.over && !e.Success()) {
				t.Errorf("%v, over %v with %d MiB of %d; it printed %q, %q", e, e.OverMemory, e.Memory/mib, tt.limit, out, serr)
			}
		})
	}
}

// Memory is also measured without a limit.
func TestMemoryWithoutLimit(t *testing.T) {
	sup := open(t, 1)
	run := func(id, script string) *process.Process {
		s := sh(id, script)
		s.Argv = append(s.Argv, self())
		return start(t, sup, s)
	}
	if e := exit(t, run("small", "exit 1")); e.Memory > 4*mib {
		t.Errorf("a shell used %d MiB, which must be the memory of its guard", e.Memory/mib)
	}
	p := run("concurrent", `export HOLD=1h; "$0" memory touch - 60 & "$0" memory touch - 60 & "$0" memory touch - 60 & wait`)
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(2 * time.Minute); p.SampledMemory() < 180*mib && time.Now().Before(end); {
		<-tick.C
	}
	p.Kill(0)
	if e := exit(t, p); e.Memory < 180*mib || e.OverMemory || e.CPU == 0 {
		t.Errorf("three processes of 60 MiB ended with %+v", e)
	}
}
