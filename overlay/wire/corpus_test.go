package wire_test

import (
	"bufio"
	"os"
	"path/filepath"
	"strconv"
	"testing"
)

// addCorpus adds the inputs that earlier fuzzing found to a fuzz test, so that every test run tries them.
// The directory testdata/corpus has one file per test, with one quoted input per line. To list new inputs
// after more fuzzing:
//
//	cd $(go env GOCACHE)/fuzz/github.com/zorilla-grid/zorilla/overlay/wire
//	cat FuzzX/* | sed -n 's/^\[\]byte(\(".*"\))$/\1/p' | LC_ALL=C sort -u
func addCorpus(f *testing.F) {
	f.Helper()
	file, err := os.Open(filepath.Join("testdata", "corpus", f.Name()))
	if err != nil {
		f.Fatal(err)
	}
	defer file.Close()
	lines := bufio.NewScanner(file)
	lines.Buffer(nil, 1<<20)
	for n := 1; lines.Scan(); n++ {
		in, err := strconv.Unquote(lines.Text())
		if err != nil {
			f.Fatalf("%s:%d: %v", file.Name(), n, err)
		}
		f.Add([]byte(in))
	}
	if err := lines.Err(); err != nil {
		f.Fatal(err)
	}
}
