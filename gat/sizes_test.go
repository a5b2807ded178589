package gat_test

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/types"
	"io/fs"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"
)

// Limits on the program code of the packages that new features tend to grow.
const (
	maxLines   = 4500
	maxFiles   = 30
	maxMethods = 60 // of one type
)

// limited are the packages for which all limits hold. That of files holds for every package.
var limited = []string{"launcher/...", "pilot", "pilot/core"}

func TestSizes(t *testing.T) {
	t.Parallel()
	for _, wrong := range oversized(t, os.DirFS("..")) {
		t.Errorf("%s: split it", wrong)
	}
}

func TestSizesSeesMistakes(t *testing.T) {
	t.Parallel()
	long := &fstest.MapFile{Data: []byte("package p\n" + strings.Repeat("\n", maxLines))}
	tree := fstest.MapFS{"launcher/long/a.go": long, "launcher/a_test.go": long, "staging/a.go": long}
	for i := range maxFiles + 1 {
		tree[fmt.Sprintf("pilot/%d.go", i)] = &fstest.MapFile{Data: fmt.Appendf(nil, "package p\nfunc (T) a%d() {}\nfunc (*T) b%[1]d() {}\n", i)}
	}
	want := []string{"launcher/long has 4501 lines, over 4500", "pilot has 31 files, over 30", "pilot.T has 62 methods, over 60"}
	if diff := cmp.Diff(want, oversized(t, tree)); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// oversized lists the packages and types of a module that exceed a limit.
func oversized(t *testing.T, root fs.FS) (wrong []string) {
	t.Helper()
	lines, files, methods := map[string]int{}, map[string]int{}, map[string]int{}
	eachFile(t, root, func(pkg string, src []byte, f *ast.File) {
		files[pkg]++
		if !slices.ContainsFunc(limited, func(p string) bool { return within(pkg, p) }) {
			return
		}
		lines[pkg] += bytes.Count(src, []byte("\n"))
		for _, d := range f.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok && fn.Recv != nil {
				methods[pkg+"."+strings.TrimPrefix(types.ExprString(fn.Recv.List[0].Type), "*")]++
			}
		}
	})
	check := func(counts map[string]int, unit string, limit int) {
		for _, name := range slices.Sorted(maps.Keys(counts)) {
			if counts[name] > limit {
				wrong = append(wrong, fmt.Sprintf("%s has %d %s, over %d", name, counts[name], unit, limit))
			}
		}
	}
	check(lines, "lines", maxLines)
	check(files, "files", maxFiles)
	check(methods, "methods", maxMethods)
	return wrong
}
