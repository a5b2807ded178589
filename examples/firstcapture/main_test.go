//go:build unix

package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/examples/firstcapture/game"
	"github.com/zorilla-grid/zorilla/examples/firstcapture/steal"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/jel"
)

func TestMain(m *testing.M) {
	if os.Getenv("FIRSTCAPTURE") != "" {
		main()
		return
	}
	e2e.Main(m)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// mixedJob is the script of the workers. The test process joins the pool with the credentials of rank 0.
// Each rank waits until the test creates its file in $GATES.
const mixedJob = `
[ $ZORILLA_ATTEMPT = 1 ] || exit $ZORILLA_RANK
[ $ZORILLA_RANK != 0 ] || echo "$ZORILLA_POOL $ZORILLA_POOL_TOKEN_FILE"
until [ -e "$GATES/$ZORILLA_RANK" ]; do sleep 0.05; done
case $ZORILLA_RANK in
0) kill -9 $$ ;;
1) exec java -XX:TieredStopAtLevel=1 -cp "$CLASSES" FirstCapture -threads 2 "$@" ;;
2) exec "$FIRSTCAPTURE" -threads 2 "$@" ;;
esac
`

// The first leader dies while it runs a task. The remaining workers, one in Java and one in Go, must
// compute the same values as the sequential solver for every board of 3 by 2 points, whichever of them
// becomes the next leader.
func TestMixedRunSurvivesLossOfLeader(t *testing.T) {
	if _, err := exec.LookPath("javac"); err != nil {
		t.Skip(err)
	}
	classes := t.TempDir()
	if out, err := exec.Command("sh", "-c", `javac -J-XX:TieredStopAtLevel=1 --release 8 -d "$0" *.java ../pool/Pool.java`, classes).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	self, err := os.Executable()
	check(t, err)
	var boards []string
	want := ""
	tasks := 0
	for n := range 729 {
		text := []byte(".../...")
		for i := range 6 {
			text[i+i/3] = ".xo"[n%3]
			n = n / 3
		}
		if p, err := game.Parse(string(text)); err == nil {
			boards = append(boards, string(text))
			want = want + fmt.Sprintln(string(text), p.Solve())
			tasks = tasks + len(p.Split(3))
		}
	}
	for successor, order := range map[string][]int{"java": {1, 2, 0}, "go": {2, 1, 0}} {
		t.Run(successor, func(t *testing.T) {
			t.Parallel()
			b := e2e.NewBench(t, nil)
			gates := t.TempDir()
			x := b.Start(workload.Job{App: b.Script(mixedJob), Args: boards, Workers: 3, Retries: 1,
				WorkerOptions: wire.WorkerOptions{Env: []string{"GATES=" + gates, "CLASSES=" + classes, "FIRSTCAPTURE=" + self}}}, "[site.here]\nurl = \"local:\"\nslots = 3\n", nil)
			output := x.Await("the pool address from rank 0", time.Minute, func(e record.Event) bool { _, ok := e.Data.(record.OutputWritten); return ok })
			url, tokenFile, _ := strings.Cut(strings.TrimSpace(string(output.Data.(record.OutputWritten).Data)), " ")
			pool, err := jel.OpenAt(url, tokenFile)
			check(t, err)
			lead(t, pool, tasks, func(joined int) {
				check(t, os.WriteFile(filepath.Join(gates, fmt.Sprint(order[joined])), nil, 0o600))
			})
			r := x.End(2 * time.Minute)
			e2e.WantOK(t, r)
			if got := b.Stdout(r, 1) + b.Stdout(r, 2); got != want {
				t.Errorf("got\n%.500s\nwant\n%.500s", got, want)
			}
		})
	}
}

// lead acts as a leader that never finishes its first task. It calls onJoin for each member that joins,
// itself included, with the number of members that joined earlier.
func lead(t *testing.T, pool *jel.Pool, tasks int, onJoin func(joined int)) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	leads := make(chan struct{}, tasks)
	ended := make(chan error, 1)
	go func() {
		_, err := steal.Run(ctx, pool, steal.Program{Tasks: tasks, Joined: func(jel.Event) int { return 1 },
			Solve: func(int) (int64, time.Duration) {
				leads <- struct{}{}
				<-t.Context().Done()
				return 0, 0
			}})
		ended <- err
	}()
	select {
	case <-leads:
	case err := <-ended:
		t.Fatal(err)
	}
	joined := 0
	for e, err := range pool.Events(ctx, 0) {
		if check(t, err); e.Kind == jel.Joined {
			onJoin(joined)
			joined++
		}
	}
	<-ended
}
