package discarded_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/zorilla-grid/zorilla/pilot/internal/discarded"
)

// A job that installs a package in its image has not lost a result.
func TestInstalledSoftwareIsNoResult(t *testing.T) {
	const written = `usr/bin/jq usr/lib/libjq.so usr/share/doc/jq/copyright usr/local/bin/tqdm usr/local/lib/R/site-library/p/INDEX
		root/R/x86_64-pc-linux-gnu-library/4.5/p/INDEX root/go/pkg/mod/m/a.go
		root/R/fit.rds usr/src/app/out.csv`
	layer := fstest.MapFS{}
	for name := range strings.FieldsSeq(written) {
		layer[name] = &fstest.MapFile{Data: []byte("x")}
	}

	got := discarded.Find(layer, "/", time.Time{}, nil)
	want := []string{"/root/R/fit.rds", "/usr/src/app/out.csv"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// Settings and files that --return excludes must not fill the list before it reaches a result.
func TestResultAfterManyFiles(t *testing.T) {
	layer := fstest.MapFS{"out/result": {Data: []byte("x")}}
	for i := range 100 {
		layer["etc/"+strconv.Itoa(i)] = &fstest.MapFile{Data: []byte("x")}
	}

	got := discarded.Find(layer, "/", time.Time{}, nil)
	if !slices.Contains(got, "/out/result") {
		t.Errorf("got %q, which lacks the result", got)
	}
}

// The directory tmp of a home directory outlives a local run, unlike /tmp.
func TestCachesOfHome(t *testing.T) {
	home := fstest.MapFS{}
	for name := range strings.FieldsSeq("tmp/result app/tmp/pid gensim-data/model nltk_data/words") {
		home[name] = &fstest.MapFile{Data: []byte("x")}
	}

	for _, prefix := range []string{"~", "/root", "/home/me"} {
		got := discarded.Find(home, prefix, time.Time{}, nil)
		want := []string{prefix + "/tmp/result"}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
