package project

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

// Limits on the files that are sent automatically. Files that the command names individually do not count.
const (
	maxBytes = 1 << 30
	maxFiles = 20_000

	maxSeen = 10 * maxFiles // the search for the largest entries stops after this many files
)

// tally counts the files that are sent.
type tally struct {
	amount
	named   amount             // files that the command names
	entries map[string]*amount // totals of directories and large files, by path
}

// An amount is a number of files and their total size.
type amount struct {
	files int
	bytes int64
}

func (a *amount) add(size int64) {
	a.files = a.files + 1
	a.bytes = a.bytes + size
}

func (a amount) plus(b amount) amount { return amount{a.files + b.files, a.bytes + b.bytes} }

// weight returns the fraction of the size or file limit that an amount uses, whichever is larger.
func (a amount) weight() float64 { return max(float64(a.bytes)/maxBytes, float64(a.files)/maxFiles) }

func (a amount) exceedsLimits() bool { return a.files > maxFiles || a.bytes > maxBytes }

func (a amount) String() string {
	return fmt.Sprintf("%d %s, %s", a.files, format.Plural(a.files, "file"), bytesize.FormatCoarse(a.bytes))
}

func newTally() *tally { return &tally{entries: make(map[string]*amount)} }

// errTooManyFiles stops a walk that has exceeded a limit.
var errTooManyFiles = errors.New("too many files")

// file adds a file to the total and, unless it is named, to the totals of its parent directories.
func (t *tally) file(at string, info fs.FileInfo, named bool) error {
	var bytes int64
	if info.Mode().IsRegular() {
		bytes = info.Size()
	}
	t.add(bytes)
	if named {
		t.named.add(bytes)
		return nil
	}

	if bytes < maxBytes/100 {
		at = parent(at)
	}
	for ; at != "" && at != "/"; at = parent(at) {
		if t.entries[at] == nil {
			t.entries[at] = new(amount)
		}
		t.entries[at].add(bytes)
	}
	if t.isFull() {
		return errTooManyFiles
	}
	return nil
}

// isFull reports whether the walk has to stop. It implies that [tally.check] fails, because the entries that a walk has
// not examined would all be sent.
func (t *tally) isFull() bool { return t.files-t.named.files > maxSeen }

// check returns an error if the limits are exceeded. The error lists the largest entries and a hint. Dir
// describes the project's directory. Followed is the size of the links' targets, which has its own limit.
func (t *tally) check(dir string, followed amount) error {
	counted := amount{t.files - t.named.files - followed.files, t.bytes - t.named.bytes - followed.bytes}
	if !counted.exceedsLimits() {
		return nil
	}

	more := ""
	if t.isFull() {
		more = "more than "
	}
	largest := t.largest()
	var list []string
	for _, at := range largest {
		list = append(list, fmt.Sprintf("%s (%s)", format.Shown(at), t.entries[at]))
	}

	advice := "choose another directory with --dir DIR, or send none with --dir none"
	if len(largest) > 0 {
		advice = fmt.Sprintf("list unneeded files in .zorillaignore, such as /%s, or send large files with --input, which has no limit", largest[0])
		advice += "; if the program reads none of them, add --dir none"
	}
	err := fmt.Errorf("%s is too large to send: %s%s (the limit is %d files and 1 GiB); largest entries: %s",
		dir, more, counted, maxFiles, strings.Join(list, ", "))
	return hint.Errorf(err, "%s", advice)
}

func (t *tally) weight(at string) float64 { return t.entries[at].weight() }

// largest returns up to three entries with the highest weight. Among nested directories it picks the
// innermost one that has nearly all of the weight.
func (t *tally) largest() []string {
	heavier := func(a, b string) int { return cmp.Or(cmp.Compare(t.weight(b), t.weight(a)), cmp.Compare(a, b)) }
	in := make(map[string][]string)
	for _, at := range slices.Sorted(maps.Keys(t.entries)) {
		in[parent(at)] = append(in[parent(at)], at)
	}

	top := in[""]
	for i, at := range top {
		for len(in[at]) > 0 {
			next := slices.MinFunc(in[at], heavier)
			if t.weight(next) < 0.8*t.weight(at) {
				break
			}
			at = next
		}
		top[i] = at
	}

	slices.SortFunc(top, heavier)
	return top[:min(3, len(top))]
}
