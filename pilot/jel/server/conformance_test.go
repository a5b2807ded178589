package server_test

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/jel"
)

// A client executes one line of testdata/conformance.txt and returns the response.
type client func(w worker, request, rest string) string

func TestConformanceGo(t *testing.T) {
	t.Parallel()
	conform(t, func(w worker, request, rest string) string {
		got, err := callGo(t, w.client(t), request, rest)
		if r, ok := errors.AsType[*jel.Refusal](err); ok && errors.Is(err, jel.ErrTerminated) == (r.Status == 410) {
			return fmt.Sprint("refused ", r.Status)
		}
		check(t, err)
		return got
	})
}

func TestConformancePython(t *testing.T) {
	t.Parallel()
	conform(t, driver(t, command(t, "python3", "-uB", "testdata/driver.py")))
}

func TestConformanceJava(t *testing.T) {
	t.Parallel()
	classes := t.TempDir()
	check(t, command(t, "javac", "-J-XX:TieredStopAtLevel=1", "-d", classes, "testdata/Driver.java", "../../../examples/pool/Pool.java").Run())
	conform(t, driver(t, command(t, "java", "-cp", classes, "Driver")))
}

func conform(t *testing.T, do client) {
	text, err := os.ReadFile("testdata/conformance.txt")
	check(t, err)
	var j *job
	for i, line := range strings.Split(string(text), "\n") {
		if line == "" || line[0] == '#' {
			j = newJob(t)
			continue
		}
		step, want, _ := strings.Cut(line, " =>")
		words := strings.SplitN(strings.Replace(step, "MEGABYTE", strings.Repeat("x", 1<<20), 1), " ", 3)
		w := j.worker(words[0])
		if words[1] == "exit" {
			w.Close(wire.Exit{Reason: wire.ExitProgram, Code: int32(words[2][0] - '0')})
		} else if got := do(w, words[1], words[2]); got != strings.TrimSpace(want) {
			t.Fatalf("line %d: %s\ngot %s", i+1, line, got)
		}
	}
}

func command(t *testing.T, name string, args ...string) *exec.Cmd {
	cmd := exec.Command(name, args...)
	if cmd.Err != nil {
		t.Skip(cmd.Err)
	}
	cmd.Stderr = t.Output()
	cmd.Env = append(os.Environ(), "no_proxy=*", "PYTHONPATH=../../../examples/pool", "PYTHONIOENCODING=utf-8")
	return cmd
}

// driver returns a client that runs in the process cmd.
func driver(t *testing.T, cmd *exec.Cmd) client {
	in, err := cmd.StdinPipe()
	check(t, err)
	out, err := cmd.StdoutPipe()
	check(t, err)
	check(t, cmd.Start())
	t.Cleanup(func() { check(t, errors.Join(in.Close(), cmd.Wait())) })
	lines := bufio.NewScanner(out)
	return func(w worker, request, rest string) string {
		fmt.Fprintf(in, "%s\t%s\t%s\t%s\n", w.url, w.tokenFile, request, rest)
		if !lines.Scan() {
			t.Fatal("the client process exited unexpectedly")
		}
		return lines.Text()
	}
}

func show(e jel.Event, err error) (string, error) {
	fields := []string{strconv.Itoa(e.Seq), string(e.Kind), e.Member, e.Site, e.Host, e.Name, e.Data}
	return strings.Join(strings.Fields(strings.Join(fields, " ")), " "), err
}

func callGo(t *testing.T, p *jel.Pool, request, rest string) (string, error) {
	ctx := t.Context()
	if request == "events" {
		var after, most int
		_, err := fmt.Sscan(rest, &after, &most)
		check(t, err)
		var list []string
		for e, err := range p.Events(ctx, after) {
			text, err := show(e, err)
			if list = append(list, text); err != nil || len(list) == most {
				return strings.Join(list, "; "), err
			}
		}
		return strings.Join(list, "; "), nil
	}
	var in struct {
		Name, Data, Member string
		To                 []string
		Closed             bool
	}
	check(t, json.Unmarshal([]byte(rest), &in))
	switch request {
	case "join":
		if in.Closed {
			return show(p.JoinClosed(ctx, in.Data))
		}
		return show(p.Join(ctx, in.Data))
	case "leave":
		return show(p.Leave(ctx))
	case "elect":
		return show(p.Elect(ctx, in.Name))
	case "signal":
		return show(p.Signal(ctx, in.Name, in.Data, in.To...))
	case "maybe-dead":
		return show(p.MaybeDead(ctx, in.Member))
	}
	return show(p.Terminate(ctx, in.Data))
}
