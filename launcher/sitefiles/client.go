package sitefiles

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"hash/fnv"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/bmatcuk/doublestar/v4"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// A File is a file or directory at a site, as it was when the site was asked. It describes the target of a symbolic link.
type File struct {
	sites.Path
	Size    int64     `json:"size"`
	ModTime time.Time `json:"time"`
	IsDir   bool      `json:"dir,omitempty"`
}

// A Client examines the files of sites. The function sends a query to the process that calls [Answer]. All paths are
// absolute, and name their site as its session does.
type Client func(Query) (Reply, error)

// output sends a query, and turns a refusal into an error.
func (c Client) output(q Query) (output []byte, skipped bool, err error) {
	reply, err := c(q)
	if err == nil && reply.Refusal != "" {
		err = errors.New(reply.Refusal)
	}
	return reply.Output, reply.Skipped, err
}

// Stat describes those of the paths that are regular files or directories, by their clean paths. It returns an error if
// one of them cannot be read.
func (c Client) Stat(site string, paths []string) (map[string]File, error) {
	files, _, err := c.stat(Query{Site: site}, paths)
	return files, err
}

// Check describes p, and returns an error unless it is a readable file or directory. The File is zero if the site is not
// asked, as for a plan.
func (c Client) Check(p sites.Path) (File, error) {
	files, skipped, err := c.stat(Query{Site: p.Site, Optional: true}, []string{p.Path})
	if err == nil && !skipped && len(files) == 0 {
		return File{}, fs.ErrNotExist
	}
	return files[path.Clean(p.Path)], err
}

func (c Client) stat(q Query, paths []string) (files map[string]File, skipped bool, err error) {
	q.Op = opStat
	asked := make(map[string]bool, len(paths))
	for _, p := range paths {
		p = path.Clean(p)
		if !asked[p] && !strings.Contains(p, "\x00") {
			asked[p] = true
			q.Input = append(append(q.Input, p...), 0)
		}
	}
	if len(asked) == 0 {
		return nil, false, nil
	}

	output, skipped, err := c.output(q)
	if err != nil {
		return nil, false, err
	}

	files = make(map[string]File)
	for _, record := range records(output) {
		fields := strings.SplitN(record, "|", 4)
		if len(fields) < 4 || !asked[fields[3]] {
			return nil, false, invalidAnswer(q.Site, record)
		}
		at := sites.Path{Site: q.Site, Path: fields[3]}
		if fields[0] == "-" {
			return nil, false, fmt.Errorf("read %s: %w", at, fs.ErrPermission)
		}

		mode, modeErr := strconv.ParseUint(fields[0], 16, 32)
		size, sizeErr := strconv.ParseUint(fields[1], 10, 63)
		modified, timeErr := parseTime(fields[2])
		if cmp.Or(modeErr, sizeErr, timeErr) != nil {
			return nil, false, invalidAnswer(q.Site, record)
		}
		if kind := mode & typeMask; kind == typeDir || kind == typeRegular {
			files[at.Path] = File{Path: at, Size: int64(size), ModTime: modified, IsDir: kind == typeDir}
		}
	}
	return files, skipped, nil
}

// The file types in a Unix mode.
const (
	typeMask    = 0o170000
	typeDir     = 0o040000
	typeRegular = 0o100000
)

// parseTime parses a time from GNU's or BusyBox's stat, or else the seconds and nanoseconds from that of the BSDs.
func parseTime(text string) (time.Time, error) {
	if t, err := time.Parse("2006-01-02 15:04:05", strings.TrimSuffix(text, " +0000")); err == nil {
		return t, nil
	}
	whole, fraction, _ := strings.Cut(text, ".")
	seconds, err := strconv.ParseInt(whole, 10, 38)
	nanoseconds, fractionErr := strconv.ParseUint(fraction, 10, 30)
	return time.Unix(seconds, int64(nanoseconds)).UTC(), cmp.Or(err, fractionErr)
}

// records splits the output of a script.
func records(output []byte) []string {
	list := strings.Split(string(output), recordEnd)
	return list[:len(list)-1]
}

func invalidAnswer(site, record string) error {
	return &SiteError{gat.SiteErrorf(site, "examine files: unexpected answer %.80q", record)}
}

// Glob returns the sorted paths that match a pattern. As on this machine, the pattern may contain ** and {a,b}, and a
// wildcard does not match a hidden file.
func (c Client) Glob(pattern sites.Path) ([]string, error) {
	exact := path.Clean(pattern.Path)
	if !doublestar.ValidatePattern(exact) {
		return nil, doublestar.ErrBadPattern
	}
	output, _, err := c.output(Query{Site: pattern.Site, Op: opMatch, Args: widen(exact)})
	if err != nil {
		return nil, err
	}

	var found []string
	for _, p := range records(output) {
		if p == path.Clean(p) && doublestar.MatchUnvalidated(exact, p) {
			found = append(found, p)
		}
	}
	slices.Sort(found)
	return slices.Compact(found), nil
}

// widen returns arguments with which [matchScript] finds at least the paths that match a pattern. It uses only the
// wildcards that all shells agree on.
func widen(pattern string) []string {
	names := strings.Split(pattern, "/")
	for i, name := range names {
		spansNames := name == "**" || strings.Count(name, "{") > strings.Count(name, "}")
		switch {
		case spansNames && strings.Contains(strings.Join(names[i:], "/"), "/."):
			return []string{cmp.Or(strings.Join(names[:i], "/"), "/"), ""}
		case spansNames:
			return []string{cmp.Or(strings.Join(names[:i], "/"), "/"), ".*"}
		case strings.ContainsAny(name, `[{\`):
			names[i] = name[:strings.IndexAny(name, `[{\`)] + "*"
		}
	}
	return []string{strings.Join(names, "/")}
}

// Entries returns the sorted paths of the entries of some directories, without hidden files. It may also return paths
// that do not exist.
func (c Client) Entries(site string, dirs []string) ([]string, error) {
	if len(dirs) == 0 {
		return nil, nil
	}
	output, _, err := c.output(Query{Site: site, Op: opEntries, Input: []byte(strings.Join(dirs, "\x00") + "\x00")})
	paths := records(output)
	slices.Sort(paths)
	return paths, err
}

// Contents returns a checksum of the names, modes, sizes and times below each of some directories, which must have clean
// paths. It returns nil if the directories have more than limit entries in all, and does not list the rest.
func (c Client) Contents(site string, dirs []string, limit int) (map[string]uint64, error) {
	if len(dirs) == 0 {
		return nil, nil
	}
	entries, err := c.below(site, dirs, limit)
	if entries == nil {
		return nil, err
	}

	sums := make(map[string]uint64, len(dirs))
	for _, dir := range dirs {
		sums[dir] = 0
	}

	// An entry is listed twice if one of the directories contains another.
	slices.Sort(entries)
	for _, record := range slices.Compact(entries) {
		fields := strings.SplitN(record, "|", 4)
		if len(fields) < 4 || !path.IsAbs(fields[3]) || len(fields[3]) > maxPath {
			return nil, invalidAnswer(site, record)
		}

		h := fnv.New64a()
		h.Write([]byte(record))
		for dir := fields[3]; dir != "/"; dir = path.Dir(dir) {
			if _, asked := sums[dir]; asked {
				sums[dir] += h.Sum64()
			}
		}
	}
	return sums, nil
}

// below returns the records of [contentsScript], or nil if there are more than limit.
func (c Client) below(site string, dirs []string, limit int) ([]string, error) {
	output, _, err := c.output(Query{
		Site:  site,
		Op:    opContents,
		Args:  []string{strconv.Itoa(limit + 1)},
		Input: []byte(strings.Join(dirs, "\x00") + "\x00"),
	})
	if err != nil || bytes.Count(output, []byte("\n")) > limit {
		return nil, err
	}
	return records(output), nil
}

// Versions returns the size and time of each regular file at or below a result of [Client.Check], as text. A key is what
// follows the path of f in that of the file. It returns nil if the site was not asked, or f has more than limit entries.
func (c Client) Versions(f File, limit int) (map[string]string, error) {
	if f.Site == "" {
		return nil, nil
	}
	if !f.IsDir {
		return map[string]string{"": fmt.Sprint(f.Size, f.ModTime.UnixNano())}, nil
	}
	entries, err := c.below(f.Site, []string{f.Path.Path}, limit)
	if len(entries) == 0 {
		return nil, err
	}

	versions := make(map[string]string)
	for _, record := range entries {
		fields := strings.SplitN(record, "|", 4)
		mode, err := strconv.ParseUint(fields[0], 16, 32)
		if err != nil || len(fields) < 4 || len(record) > 2*maxPath {
			return nil, invalidAnswer(f.Site, record)
		}

		name, isBelow := strings.CutPrefix(path.Clean(fields[3]), f.Path.Path+"/")
		if isBelow && mode&typeMask == typeRegular {
			versions["/"+name] = fields[1] + " " + fields[2]
		}
	}
	return versions, nil
}

// CheckLink returns an error if p is a symbolic link that leads out of its directory. A plan does not ask the site.
func (c Client) CheckLink(p sites.Path) error {
	_, _, err := c.output(Query{Site: p.Site, Op: opLink, Args: []string{path.Clean(p.Path)}, Optional: true})
	return err
}

// Read returns the content of a regular file, up to the given number of lines.
func (c Client) Read(p sites.Path, maxLines int) ([]byte, error) {
	data, _, err := c.output(Query{Site: p.Site, Op: opRead, Args: []string{p.Path, strconv.Itoa(maxLines)}})
	return data, err
}

// MoveInto moves the named entries of a directory, if they exist, to its subdirectory sub. A name that is taken there gets
// a number. The names must not contain white space.
func (c Client) MoveInto(dir sites.Path, sub string, names []string) error {
	_, _, err := c.output(Query{Site: dir.Site, Op: opMove, Args: []string{dir.Path, sub}, Input: []byte(strings.Join(names, "\n") + "\n")})
	return err
}

// A DirState says whether a directory exists and has entries.
type DirState string

// The results of [Client.CheckWritable].
const (
	DirUnknown DirState = "" // the site was not asked, as for a plan
	DirMissing DirState = "missing"
	DirEmpty   DirState = "empty"
	DirUsed    DirState = "used"
)

// CheckWritable returns an error unless the user can write to the directory p, or can create it with its parents.
func (c Client) CheckWritable(p sites.Path) (DirState, error) {
	output, skipped, err := c.output(Query{Site: p.Site, Op: opWritable, Args: []string{path.Clean(p.Path)}, Optional: true})
	if err != nil || skipped {
		return DirUnknown, err
	}
	state := DirState(strings.TrimSpace(string(output)))
	if state != DirMissing && state != DirEmpty && state != DirUsed {
		return DirUnknown, invalidAnswer(p.Site, string(output))
	}
	return state, nil
}
