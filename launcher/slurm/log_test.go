package slurm

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestLog(t *testing.T) {
	all := t.TempDir()
	create := func() *Log {
		l, err := CreateLog(all)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		return l
	}
	l := create()
	first, _ := l.reserveNumbers(3)
	if next, err := create().reserveNumbers(1); next != first+3 {
		t.Errorf("after reserving 3 numbers from %d, a second queue got %d, %v; want the next number", first, next, err)
	}
	j := LoggedJob{Number: first, State: Pending, Name: "a\tb\n\xff"}
	want := func(when string, state State, unwritten string) {
		t.Helper()
		jobs, err := ReadLogs(all, time.Time{}, map[string]string{l.Dir: unwritten})
		if err != nil || len(jobs) != 1 || jobs[0].State != state || jobs[0].Name != j.Name {
			t.Fatalf("%s: ReadLogs = %+v, %v; want one job in state %s", when, jobs, err, state)
		}
	}
	l.Add(&j)
	l.Flush()
	want("after the first flush", Pending, "")

	j.State = Completed
	l.Add(&j)
	l.file.WriteAt(l.unwritten[:20], l.size)
	if l.file.Close(); l.Flush() == nil {
		t.Error("Flush to a closed file succeeded, want an error")
	}
	want("after a partial write", Completed, l.unwrittenLines())

	l.lock.Close()
	want("after the queue's process died", NodeFail, "")

	os.Chtimes(filepath.Join(l.Dir, jobsName), time.Time{}, time.Now().Add(-logRetention-time.Hour))
	create()
	if _, err := os.Stat(l.Dir); err == nil {
		t.Error("an expired log was not removed")
	}
}
