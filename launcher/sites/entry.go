package sites

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"
	"unicode"

	"github.com/pelletier/go-toml/v2"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// ErrExists matches the error for a new site whose name is already in the sites file.
var ErrExists = errors.New("already exists")

const (
	commentWidth = 100              // columns of the comments in an entry
	maxComment   = 2000             // bytes of one comment
	lockTimeout  = 10 * time.Second // timeout for another process that is changing the sites file
)

// suggestedKeys are the keys that a new entry shows as comments, if they apply to its kind of site.
var suggestedKeys = []string{"queue", "account", "walltime", "use", "cores", "setup", "scratch", "cache", "max_cost", "type"}

// An Entry is a site that is about to be added to a sites file.
type Entry struct {
	Path     string   // the sites file, which need not exist yet
	Name     string   // the name of the site
	URL      string   // the value of the key url, unless Settings has a list for it
	Detect   bool     // the host may have a scheduler that URL does not name yet; see [Site.MayHaveScheduler]
	Settings []string // the site's other keys, each as KEY=VALUE
	Comments []string // facts about the site, which may contain untrusted text
}

// NewEntry returns the entry for an address, which is a host in ssh's form, a URL, or several URLs with
// commas between them. If name is empty, the site is named after its first host.
func NewEntry(path, name, address string) (*Entry, error) {
	var settings []string
	if urls := URLs.items(address); len(urls) > 1 {
		settings = []string{"url=" + address}
		address = urls[0]
	}

	// [Entry.Site] validates the URL later, because its scheduler may be defined in the sites file.
	typed, err := parseTyped(address)
	if err != nil {
		return nil, err
	}
	if name == "" {
		name = typed.name(nil)
	}
	if !validSiteName(name) {
		err := fmt.Errorf("invalid site name %q: a name has at most %d lower-case letters, digits and hyphens", name, maxSiteName)
		return nil, hint.Errorf(err, "use the name %s", siteName(strings.ToLower(name)))
	}
	if wire.IsGuest(name) {
		return nil, hint.Errorf(fmt.Errorf("the site name %q is reserved for guests", name), "use the name %s", siteName(name))
	}
	return &Entry{Path: path, Name: name, URL: typed.url.String(), Detect: typed.detect, Settings: settings}, nil
}

// Site returns the site that the entry will be once it is in its file, with that file's [defaults]. The
// error matches [ErrExists] if the file already has a site of that name.
func (e *Entry) Site(rules Rules) (*Site, error) {
	old, err := e.readOthers()
	if err != nil {
		return nil, err
	}
	return e.siteAfter(old, rules)
}

// readOthers returns the current text of the entry's file, which is empty if the file does not exist.
func (e *Entry) readOthers() (string, error) {
	if _, err := os.Lstat(e.Path); errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	data, err := readFile(e.Path)
	if err != nil {
		return "", err
	}
	var tree map[string]any
	_ = toml.Unmarshal(data, &tree) // Parse reports syntax errors later
	if tables, _ := tree["site"].(map[string]any); tables[e.Name] != nil {
		err := fmt.Errorf("site %s %w in %s:%d", e.Name, ErrExists, e.Path, linesOf(data)[keyPath("site", e.Name)])
		return "", hint.Errorf(err, "edit that entry, or choose another name: %s", Command("zorilla sites add NAME HOST", e.Path))
	}
	return string(data), nil
}

// siteAfter returns the site that results from appending the entry to a sites file with the text old.
func (e *Entry) siteAfter(old string, rules Rules) (*Site, error) {
	settings, err := parseSettings(e.Settings)
	if err != nil {
		return nil, err
	}
	for _, s := range settings {
		_, isList := s.value.([]any)
		if s.isURL() && (!isList || e.Detect) {
			err := fmt.Errorf("%s cannot replace the address of a new site", s)
			return nil, hint.Errorf(err, "run %s", Command("zorilla sites add NAME URL", e.Path))
		}
	}

	f, err := Parse(e.Path, []byte(fmt.Sprintf("%s\n[site.%s]\nurl = %s\n", old, e.Name, tomlString(e.URL))), rules)
	if problem, ok := errors.AsType[*FileError](err); ok && problem.Site == e.Name {
		return nil, errors.New(problem.Text) // omit the line number, because the entry is not in the file yet
	}
	if err != nil {
		return nil, err
	}

	site := f.List[len(f.List)-1]
	site.MayHaveScheduler = e.Detect
	list, err := applySettings([]*Site{site}, settings)
	if err != nil {
		return nil, err
	}
	return list[0], nil
}

// Append adds the entry to the end of its file, and returns the text that it added. It creates a missing
// file with mode 0600. It replaces an existing file atomically, and preserves its text, its mode and any
// symbolic link to it. If the result would not be a valid sites file, nothing is changed.
func (e *Entry) Append(ctx context.Context, rules Rules) (string, error) {
	if err := os.MkdirAll(filepath.Dir(e.Path), 0o700); err != nil {
		return "", err
	}
	file, err := lockFile(ctx, e.Path)
	if err != nil {
		return "", err
	}
	defer file.unlock()

	old, err := e.readOthers()
	if err != nil {
		return "", err
	}

	site, err := e.siteAfter(old, rules)
	if err != nil {
		return "", err
	}
	text, err := e.format(site)
	if err != nil {
		return "", err
	}

	if old != "" && !strings.HasSuffix(old, "\n") {
		old += "\n"
	}
	if old != "" {
		old += "\n"
	}
	if len(old)+len(text) > MaxSitesFile {
		return "", fmt.Errorf("%s would be larger than %d bytes", e.Path, MaxSitesFile)
	}

	return text, file.replace(old + text)
}

// A lockedFile is a sites file that no other zorilla process is changing.
type lockedFile struct {
	target string // the path without symbolic links
	mode   fs.FileMode
	lock   *os.File
}

// lockFile locks a sites file, which must be writable or missing.
func lockFile(ctx context.Context, path string) (*lockedFile, error) {
	target, mode, err := targetOf(path)
	if err != nil {
		return nil, err
	}

	ctx, cancel := context.WithTimeout(ctx, lockTimeout)
	defer cancel()
	lock, err := filelock.WaitPath(ctx, target+".lock", filelock.Exclusive)
	if err != nil {
		return nil, fmt.Errorf("lock %s: %w", path, err)
	}
	f := &lockedFile{target: target, mode: mode, lock: lock}

	// Open the file only under the lock, because on Windows an open file cannot be replaced.
	if err := checkWritable(path); err != nil {
		f.unlock()
		return nil, err
	}
	return f, nil
}

func (f *lockedFile) unlock() {
	_ = filelock.Remove(f.lock) // the next edit uses a remaining lock file
}

// replace writes the file atomically.
func (f *lockedFile) replace(text string) error {
	if err := disk.WriteFile(f.target, []byte(text), f.mode); err != nil {
		return err
	}
	return os.Chmod(f.target, f.mode) // the umask may have removed permissions
}

// checkWritable returns an error if a file exists and the user may not write to it.
func checkWritable(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return f.Close()
}

// targetOf returns the file that path links to, and its mode.
func targetOf(path string) (string, fs.FileMode, error) {
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return path, 0o600, nil
	}
	if err != nil {
		return "", 0, err
	}
	if !info.Mode().IsRegular() {
		return "", 0, fmt.Errorf("%s is not a regular file", path)
	}
	target, err := filepath.EvalSymlinks(path)
	return target, info.Mode().Perm(), err
}

// format returns the entry as a TOML table with comments. The site must be the result of siteAfter.
func (e *Entry) format(site *Site) (string, error) {
	settings, err := parseSettings(e.Settings)
	if err != nil {
		return "", err
	}
	table := map[string]any{"url": e.URL}
	merge(table, settings)

	var b strings.Builder
	fmt.Fprintf(&b, "[site.%s]\n", e.Name)
	for _, comment := range e.Comments {
		writeComment(&b, comment)
	}
	for _, key := range keys {
		value, isSet := table[key.Name]
		if !isSet {
			continue
		}
		if key.Name != "url" {
			writeComment(&b, key.Doc)
		}
		fmt.Fprintf(&b, "%s = %s\n", key.Name, tomlValue(value))
	}

	for _, name := range suggestedKeys {
		key, _ := LookupKey(name)
		if _, isSet := site.Keys[name]; isSet || key.For&classify(site.Kind) == 0 {
			continue
		}
		b.WriteString("\n" + suggestion(name))
	}
	return b.String(), nil
}

// suggestion returns the comment lines for one of suggestedKeys.
func suggestion(name string) string {
	key, _ := LookupKey(name)
	var b strings.Builder
	writeComment(&b, key.Doc+" Default: "+key.Default+".")
	return b.String() + "# " + key.ExampleTOML() + "\n"
}

// writeComment writes text as wrapped comment lines. It replaces all characters that are not printable with
// spaces, so untrusted text cannot end the comment.
func writeComment(b *strings.Builder, text string) {
	text = strings.ToValidUTF8(text[:min(len(text), maxComment)], " ")
	line := "#"
	for word := range strings.FieldsFuncSeq(text, func(c rune) bool { return c == ' ' || !unicode.IsPrint(c) }) {
		if line != "#" && len(line)+1+len(word) > commentWidth {
			b.WriteString(line + "\n")
			line = "#"
		}
		line += " " + word
	}
	b.WriteString(line + "\n")
}

// Settings returns the keys in the table of the site as KEY=VALUE, except for its URLs.
func (s *Site) Settings() []string {
	var list []string
	for _, key := range keys {
		value, isSet := s.definition.table[key.Name]
		if isSet && key.Name != "url" {
			list = append(list, key.Name+"="+tomlValue(value))
		}
	}
	return list
}
