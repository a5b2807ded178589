package hostile_test

import (
	"bytes"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestMessagesHasEveryKind(t *testing.T) {
	messages := hostile.Messages(t)
	for n := range 256 {
		kind := wire.Kind(n)
		defined := !strings.HasPrefix(kind.String(), "kind")
		if defined && !slices.ContainsFunc(messages, func(m wire.Message) bool { return m.Kind() == kind }) {
			t.Errorf("package wire has no golden message of kind %v", kind)
		}
	}
}

// Every package that reads from the wire has a test with a hostile peer.
func TestEveryReaderIsTested(t *testing.T) {
	elsewhere := map[string]string{
		"pilot/network":           "TestWrongKinds in package pilot/daemon covers its handler",
		"pilot/hub/internal/grow": "the package reads only its own file",
		"pilot/held":              "the package reads only files, which FuzzJournal covers",
		"pilot/internal/engine":   "the package reads only the attributes from its own stub; package command reads the rest",
		"launcher/python":         "the package reads only data that the launcher wrote to its socket",
	}
	reads := regexp.MustCompile(`wire\.Read(Frame|As|Value|Answer)?\b|transport\.(Call|Exchange|Receive|ReadRequest|Handle|HandleStream)[\[(]`)
	root := os.DirFS("../..")
	readers := make(map[string]bool)
	tested := make(map[string]bool)
	err := fs.WalkDir(root, ".", func(name string, _ fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".go" {
			return err
		}
		text, err := fs.ReadFile(root, name)
		dir := path.Dir(name)
		if strings.HasSuffix(name, "_test.go") {
			tested[dir] = tested[dir] || bytes.Contains(text, []byte(`/overlay/hostile"`))
		} else if reads.Match(text) {
			readers[dir] = true
		}
		return err
	})
	if err != nil || len(readers) == 0 {
		t.Fatalf("found %d packages that read from the wire, error %v", len(readers), err)
	}
	for dir := range readers {
		if !tested[dir] && elsewhere[dir] == "" {
			t.Errorf("%s reads from the wire, and has no test that uses package hostile", dir)
		}
	}
}
