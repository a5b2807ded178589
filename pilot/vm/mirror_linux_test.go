package vm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/glob"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

func newTestTree(t *testing.T) *tree {
	dir := t.TempDir()
	t.Cleanup(func() { disk.Remove(dir) }) // some directories are read-only
	return newTree(dir, "")
}

func shell(t *testing.T, in *tree, script string) {
	t.Helper()
	cmd := exec.Command("/bin/sh", "-ec", script)
	cmd.Dir = in.dir
	if output, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, output)
	}
}

// transfer connects a sender to the receiver to.
func transfer(t *testing.T, send func(io.ReadWriter) error, to *tree, atomic bool) {
	t.Helper()
	a, b := net.Pipe()
	sent := make(chan error)
	go func() { sent <- send(a) }()
	err := to.receive(t.Context(), b, atomic)
	b.Close()
	check(t, errors.Join(err, <-sent))
}

func transferAll(t *testing.T, from, to *tree, atomic bool) {
	t.Helper()
	transfer(t, func(conn io.ReadWriter) error { return from.sendAll(t.Context(), conn) }, to, atomic)
}

// describe returns everything that a mirror preserves.
func describe(t *tree) map[string]string {
	all := make(map[string]string)
	for name, info := range must(t.scan(context.Background(), everything{})) {
		path := filepath.Join(t.dir, name)
		if info.Mode()&fs.ModeSymlink != 0 {
			all[name] = must(os.Readlink(path))
			continue
		}
		content, _ := os.ReadFile(path) // fails for a directory
		_, links := disk.HardLinks(info)
		all[name] = fmt.Sprintf("%v %v %d %d %q", info.Mode(), info.ModTime(), links, len(content), bytes.Trim(content, "\x00"))
	}
	return all
}

func TestMirror(t *testing.T) {
	for _, atomic := range []bool{false, true} {
		a := newTestTree(t)
		b := newTestTree(t)
		for _, script := range []string{
			`mkdir -p d/e gone/below locked; echo 1 >d/e/f; echo 2 >file; echo 3 >locked/f; echo 4 >gone/below/f; : >empty
			 echo 5 >"$(printf '\377')"; ln file hard; ln -s /etc/passwd link; chmod 751 file; chmod 555 locked; touch -t 200101010101 d/e/f d
			 echo end | dd of=sparse bs=1k seek=300 2>/dev/null; dd of=hole bs=1k seek=200 </dev/null 2>/dev/null`,
			`rm -r gone link empty d; mkdir link empty; echo 6 >d; echo 7 >link/f; echo 8 >>file`,
			`chmod 755 locked; echo 9 >locked/g; rm locked/f; chmod 555 locked; rm -r link; ln -s empty link`,
			`echo 0 >locked/g; chmod 600 d`,
		} {
			shell(t, a, script)
			transferAll(t, a, b, atomic)
			if diff := cmp.Diff(describe(a), describe(b)); diff != "" {
				t.Fatalf("after %s (-sent +received):\n%s", script, diff)
			}
			for _, end := range []*tree{a, b} {
				if again := end.changes(must(end.scan(t.Context(), everything{})), everything{}); len(again) > 0 {
					t.Fatalf("after %s, the unchanged files %q would be sent", script, again)
				}
			}
			a, b = b, a
		}
	}
}

// Each end rewrites a file in the second in which it sent or received it, with the same size and time.
func TestMirrorWithWholeSeconds(t *testing.T) {
	a := newTree(testbed.WholeSecondDir(t), "")
	b := newTree(testbed.WholeSecondDir(t), "")
	for i, from := range []*tree{a, a, b, b, a, b} {
		to := map[*tree]*tree{a: b, b: a}[from]
		shell(t, from, fmt.Sprintf("echo %d >file; touch -t 200101010101 file; rm -f link; ln -s %[1]d link", i))
		transferAll(t, from, to, false)
		if diff := cmp.Diff(describe(from), describe(to)); diff != "" {
			t.Fatalf("transfer %d (-sent +received):\n%s", i, diff)
		}
	}
}

func TestOnlyCompleteCheckpointsAreSent(t *testing.T) {
	t.Parallel()
	vm := newTestTree(t)
	host := newTestTree(t)
	processes := []int{os.Getpid()}
	step := func(script string, want ...string) {
		t.Helper()
		shell(t, vm, script)
		transfer(t, func(conn io.ReadWriter) error {
			return vm.sendCheckpoint(t.Context(), conn, checkpointFiles{must(glob.ParseList([]string{"state*"}))}, func() []int { return processes })
		}, host, true)
		if got := sortedPaths(describe(host)); !slices.Equal(got, want) {
			t.Fatalf("after %s the host has %q, want %q", script, got, want)
		}
	}
	open := must(os.Create(filepath.Join(vm.dir, "state1")))
	step("echo >other")
	open.Close()
	processes = nil // the program has died, perhaps while it wrote the file
	step(":")
	step("echo 1 >"+snapshot.MarkerName, snapshot.MarkerName, "state1")
	step("rm state1; echo >state2", snapshot.MarkerName, "state1")
	step("echo 22 >"+snapshot.MarkerName, snapshot.MarkerName, "state2")
}

// receiveFrom applies a VM's bytes to a directory, and checks that nothing outside it has changed.
func receiveFrom(t *testing.T, data []byte, atomic bool) error {
	outer := newTestTree(t)
	check(t, os.WriteFile(filepath.Join(outer.dir, "secret"), []byte("secret"), 0o600))
	before := describe(outer)["secret"]
	err := newTree(filepath.Join(outer.dir, "work"), "").receive(t.Context(), struct {
		io.Reader
		io.Writer
	}{bytes.NewReader(data), io.Discard}, atomic)
	outer.only = "secret"
	if after := describe(outer)["secret"]; after != before || len(must(os.ReadDir(outer.dir))) != 2 {
		t.Errorf("the VM has changed files outside its directory: %s", after)
	}
	return err
}

func encode(records ...record) []byte {
	var b bytes.Buffer
	for _, r := range append(records, record{Kind: recordCommit}) {
		wire.WriteValue(&b, r)
	}
	return b.Bytes()
}

func attacks() map[string][]byte {
	up := record{Kind: recordSymlink, Path: []byte("up"), Data: []byte("..")}
	end := record{Kind: recordEnd}
	at := func(kind recordKind, path string) record { return record{Kind: kind, Path: []byte(path), Mode: 0o777} }
	return map[string][]byte{
		"parent":                encode(at(recordFile, "../new"), end),
		"absolute":              encode(at(recordRemove, "/nonexistent")),
		"root":                  encode(at(recordRemove, ".")),
		"file through link":     encode(up, at(recordFile, "up/secret"), end),
		"dir through link":      encode(up, at(recordDir, "up/new")),
		"removal through link":  encode(up, at(recordRemove, "up/secret")),
		"hard link":             encode(record{Kind: recordLink, Path: []byte("copy"), Data: []byte("../secret")}),
		"hard link by symlink":  encode(up, record{Kind: recordLink, Path: []byte("copy"), Data: []byte("up/secret")}),
		"mode through link":     encode(at(recordDir, "up"), at(recordDir, "up/secret"), up),
		"negative offset":       encode(at(recordFile, "f"), record{Kind: recordData, Offset: -1}, end),
		"data outside any file": encode(at(recordData, "f")),
	}
}

func TestHostileFiles(t *testing.T) {
	for name, data := range attacks() {
		for _, atomic := range []bool{false, true} {
			if receiveFrom(t, data, atomic) == nil {
				t.Errorf("%s: no error", name)
			}
		}
	}
}

func FuzzReceive(f *testing.F) {
	for _, data := range attacks() {
		f.Add(data, false)
	}
	f.Fuzz(func(t *testing.T, data []byte, atomic bool) { receiveFrom(t, data, atomic) })
}

func TestWrongMessages(t *testing.T) {
	host := newTestTree(t)
	hostile.Refuses(t, func(wrong wire.Message) error { return host.receive(t.Context(), hostile.NewConn(wrong), false) })
	hostile.Refuses(t, func(wrong wire.Message) error {
		_, err := readReply(hostile.NewConn(wrong))
		return err
	})
}

func TestParsePorts(t *testing.T) {
	const table = `  sl  local_address rem_address   st
   0: 00000000:1F90 00000000:0000 0A
   1: 0100007F:0035 00000000:0000 0A
   2: 010012C6:1F91 020012C6:9C40 01
   3: 00000000000000000000000000000000:0016 00000000000000000000000000000000:0000 0A
   4: 00000000000000000000000001000000:0017 00000000000000000000000000000000:0000 0A
`
	if got, want := parsePorts(table, false), []port{{Number: 8080}, {Number: 22}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
