package sites

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"net/url"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/quoted"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/software"
)

// MinLease is the shortest allowed lease. With a shorter one, a brief network outage would end pilots.
const MinLease = 10 * time.Second

// A siteField is one key of a TOML table and its value, with the context for error messages.
type siteField struct {
	r     *sitesReader
	path  []string
	site  string
	key   string
	value any

	choices []string // see [Key]
}

func (f *siteField) errorf(format string, args ...any) {
	f.r.errorf(f.path, f.site, "%s: "+format, append([]any{f.key}, args...)...)
}

// hintf adds a hint to the latest error.
func (f *siteField) hintf(format string, args ...any) { f.r.hintf(format, args...) }

// assignment returns the text that gives the key another value; see [sitesReader.assignment].
func (f *siteField) assignment(value string) string { return f.r.assignment(f.path, f.key, value) }

// at returns the position of the key as "file:line", or the flag that set it, for messages.
func (f *siteField) at() string {
	if f.r.settingAt(f.path) != nil {
		return "--set " + f.key
	}
	return fmt.Sprintf("%s:%d", filepath.Base(f.r.file), f.r.lines[keyPath(f.path...)])
}

// field returns the value of a key in t, which is the table at a path.
func (r *sitesReader) field(at []string, site string, key Key, t map[string]any) *siteField {
	path := append(slices.Clone(at), key.Name)
	return &siteField{r: r, path: path, site: site, key: key.Name, value: t[key.Name], choices: key.Choices}
}

// table reads the keys of one TOML table of the sites file into s.
func (r *sitesReader) table(at []string, site string, t map[string]any, s *Site, defaults bool) {
	lines := make(map[string]int)
	maps.Copy(lines, s.Keys)
	s.Keys = lines
	for _, name := range slices.Sorted(maps.Keys(t)) {
		path := append(slices.Clone(at), name)
		key, known := LookupKey(name)
		switch {
		case defaults && key.PerSite:
			r.errorf(path, site, "%q cannot be in [defaults]", name)
			r.hintf("move it under [site.NAME]")
		case known:
			key.read(r.field(at, site, key, t), s)
			lines[name] = r.lineOf(path)
		default:
			r.errorf(path, site, "unknown key %q", name)
			r.hintf("%s", suggest(name, "keys", keyNames()))
		}
	}
}

// describeType describes the TOML type of v for error messages.
func describeType(v any) string {
	switch v.(type) {
	case string:
		return "a string"
	case int64:
		return "an integer"
	case float64:
		return "a decimal number"
	case bool:
		return "a boolean"
	case []any:
		return "a list"
	case map[string]any:
		return "a table"
	}
	return "a date"
}

func (f *siteField) text(example string) (string, bool) {
	s, ok := f.value.(string)
	if !ok {
		f.errorf("expected a string, found %s", describeType(f.value))
		f.hintf("write, for example, %s = %q", f.key, example)
	}
	return s, ok
}

func (f *siteField) count(limit int) int {
	n, ok := f.value.(int64)
	switch {
	case !ok:
		f.errorf("expected an integer, found %s", describeType(f.value))
		f.hintf("write, for example, %s = 4", f.key)
	case n < 1 || n > int64(limit):
		f.errorf("must be from 1 to %d, not %d", limit, n)
	default:
		return int(n)
	}
	return 0
}

func (f *siteField) size() int64 {
	s, ok := f.text("4GB")
	if !ok {
		return 0
	}
	n, err := bytesize.Parse(s)
	switch {
	case err != nil:
		f.errorf("%v", err)
	case n < 1<<20:
		f.errorf("%q is less than 1 MiB", s)
	}
	return n
}

func (f *siteField) time(minimum time.Duration) time.Duration {
	s, ok := f.text("1h30m")
	if !ok {
		return 0
	}
	d, err := format.ParseDuration(s)
	switch {
	case err != nil:
		f.errorf("%v", err)
	case d < minimum:
		f.errorf("must be at least %v, not %q", minimum, s)
	}
	return d
}

func (f *siteField) boolean() bool {
	b, ok := f.value.(bool)
	if !ok {
		f.errorf("expected a boolean, found %s", describeType(f.value))
		f.hintf("write %s = true or %s = false", f.key, f.key)
	}
	return b
}

// choice reads one of the key's Choices.
func (f *siteField) choice() string {
	s, ok := f.text(f.choices[1])
	if ok && !slices.Contains(f.choices, s) {
		var list []string
		for _, c := range f.choices {
			list = append(list, f.assignment(c))
		}
		list[0] += " (the default)"
		last := len(list) - 1

		f.errorf("unknown value %q", s)
		f.hintf("write %s or %s", strings.Join(list[:last], ", "), list[last])
	}
	return s
}

// public reads the key that makes a site's hub a public hub. Its value is the hub's address, or true for a
// cloud, whose address is known only when an instance has started.
func (f *siteField) public(s *Site) {
	enabled, isBoolean := f.value.(bool)
	switch {
	case s.Kind.MakesHosts && isBoolean:
		s.Cloud.PublicHub = enabled
	case s.Kind.MakesHosts:
		f.errorf("expected true or false, because the address of a cloud's hub is not known in advance")
		f.hintf("write %s = true", f.key)
	case !isBoolean:
		s.Public = f.address()
	case enabled:
		f.errorf("expected the HOST:PORT at which other sites can reach the hub; true is only for clouds")
		f.hintf("write, for example, %s", f.assignment("head.example.org:7420"))
	}
}

// address reads a publicly reachable address in the form HOST:PORT.
func (f *siteField) address() string {
	s, ok := f.text("head.example.org:7420")
	if !ok {
		return ""
	}
	if err := CheckPublicAddress(s, f.assignment("head.example.org:7420")); err != nil {
		failures := hint.Of(err)
		f.errorf("%s", failures.Text())
		for _, h := range failures.Hints() {
			f.hintf("%s", h)
		}
	}
	return s
}

// CheckPublicAddress returns an error if address is not a HOST:PORT at which other sites could reach a
// public hub. A hint may quote the example.
func CheckPublicAddress(address, example string) error {
	host, port, err := net.SplitHostPort(address)
	n, perr := strconv.ParseUint(port, 10, 16)
	ip, ierr := netip.ParseAddr(host)
	badIP := ierr == nil && (ip.IsUnspecified() || ip.Zone() != "")
	badName := ierr != nil && strings.ContainsFunc(host, notInName)
	badLength := host == "" || len(host) > 255

	switch {
	case err != nil || perr != nil || n == 0:
		return hint.Errorf(fmt.Errorf("%q is not of the form HOST:PORT", address), "write, for example, %s", example)
	case n < 1024:
		return hint.Errorf(fmt.Errorf("only root can listen on port %d", n), "choose a port from 1024 to 65535")
	case badLength || badIP || badName:
		return hint.Errorf(fmt.Errorf("%q is not a host that other sites can connect to", host), "write, for example, %s", example)
	}
	return nil
}

// notInName reports whether c is invalid in a host name.
func notInName(c rune) bool {
	letter := ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z')
	digit := '0' <= c && c <= '9'
	return !letter && !digit && !strings.ContainsRune("-._", c)
}

// bounded reads a limit, such as a bandwidth or a share of a CPU, with the given parser.
func bounded[N int | int64](f *siteField, example string, parse func(string) (N, error)) N {
	s, ok := f.text(example)
	if !ok {
		return 0
	}
	n, err := parse(s)
	if err != nil {
		f.errorf("%v", err)
	}
	return n
}

func (f *siteField) absolute() string {
	s, ok := f.text("/scratch/me")
	if ok && !usablePath(s) {
		f.errorf("%s must be an absolute path other than /, and variables are not expanded", quoted.Path(s))
		f.hintf("to use the site's $TMPDIR, remove the key")
	}
	return path.Clean(s)
}

// usablePath reports whether s is an absolute path other than the root, has at most 255 bytes, and has no
// control characters.
func usablePath(s string) bool {
	return path.IsAbs(s) && path.Clean(s) != "/" && len(s) <= 255 && !strings.ContainsFunc(s, unicode.IsControl)
}

func (f *siteField) shared() string {
	s, ok := f.text("/home/me/zorilla")
	switch {
	case !ok || s == "none":
		return s
	case !usablePath(s):
		f.errorf(`%q must be the absolute path of a directory that the head node and the compute nodes share, or "none"`, s)
		f.hintf("to detect the directory automatically, remove the key")
	}
	return path.Clean(s)
}

// name reads a name without white space, such as that of a scheduler's queue.
func (f *siteField) name(example string) string {
	s := f.expression(example)
	if strings.Contains(s, " ") {
		f.errorf("%q must not contain spaces", s)
	}
	return s
}

// expression reads one line of text in a scheduler's syntax.
func (f *siteField) expression(example string) string {
	s, ok := f.text(example)
	switch {
	case !ok: // text has reported the error
	case strings.TrimSpace(s) == "":
		f.errorf("the value is empty")
		f.hintf("write, for example, %s = %q, or remove the key", f.key, example)
	case s[0] == '-':
		f.errorf(`%q begins with "-"`, s)
		f.hintf(`write only the name, and put flags in "native"`)
	case len(s) > 255 || strings.ContainsFunc(s, func(c rune) bool { return !unicode.IsPrint(c) }):
		f.errorf("%q must be one line of at most 255 printable characters", s)
	}
	return s
}

// flags reads the flags that are passed to a scheduler unchanged.
func (f *siteField) flags() []string {
	out := f.texts("--qos=low", true)
	for _, s := range out {
		if strings.TrimSpace(s) == "" || strings.ContainsFunc(s, unicode.IsControl) {
			f.errorf("%q is empty or contains control characters", s)
		}
	}
	if len(out) > 64 || len(strings.Join(out, "")) > 4<<10 {
		f.errorf("the list has more than 64 flags or 4 KiB")
		return nil
	}
	return out
}

// amount reads a positive number, which may have a fractional part.
func (f *siteField) amount() float64 {
	var n float64
	switch v := f.value.(type) {
	case int64:
		n = float64(v)
	case float64:
		n = v
	default:
		f.errorf("expected a number, found %s", describeType(f.value))
		f.hintf("write, for example, %s = 100", f.key)
		return 0
	}
	if !(n > 0 && n <= 1e9) { // also rejects NaN
		f.errorf("must be greater than 0 and at most 1e9, not %v", n)
		return 0
	}
	return n
}

// texts reads a list of strings. If single is set, it also accepts one string as a list of one.
func (f *siteField) texts(example string, single bool) []string {
	if s, ok := f.value.(string); ok && single {
		return []string{s}
	}
	list, ok := f.value.([]any)
	if !ok {
		f.errorf("expected a list of strings, found %s", describeType(f.value))
		f.hintf("write, for example, %s = [%q]", f.key, example)
		return nil
	}
	if len(list) == 0 {
		f.errorf("the list is empty")
		f.hintf("write, for example, %s = [%q], or remove the key", f.key, example)
	}

	var out []string
	for i, v := range list {
		s, ok := v.(string)
		if !ok {
			f.r.errorf(append(slices.Clone(f.path), fmt.Sprint(i)), f.site, "%s: item %d: expected a string, found %s", f.key, i+1, describeType(v))
			continue
		}
		out = append(out, s)
	}
	return out
}

func (f *siteField) lines() []string {
	var out []string
	for _, s := range f.texts("module load java", true) {
		for line := range strings.Lines(s) {
			out = append(out, strings.TrimRight(line, "\r\n"))
		}
	}
	if len(out) > 100 || len(strings.Join(out, "\n")) > 16<<10 || strings.ContainsRune(strings.Join(out, ""), 0) {
		f.errorf("the value has more than 100 lines or 16 KiB, or contains a NUL byte")
		f.hintf("put the lines in a script at the site, and source that script")
		return nil
	}
	return out
}

func (f *siteField) condaSpecs() []string {
	specs := f.texts("r-base", true)
	for _, spec := range specs {
		if err := software.CheckWith(spec); err != nil {
			failures := hint.Of(err)
			f.errorf("%s", failures.Text())
			f.hintf("%s", strings.Join(failures.Hints(), "; "))
			return nil
		}
	}
	return specs
}

func (f *siteField) hosts() []string {
	var out []string
	seen := make(map[string]bool)
	for _, p := range f.texts("inner[1-16]", true) {
		hosts, err := parseHosts(p, MaxHosts-len(out))
		if err != nil {
			f.errorf("%v", err)
			continue
		}
		for _, h := range hosts {
			if seen[h] {
				f.errorf("%q is listed twice", h)
				return nil
			}
			seen[h] = true
		}
		out = append(out, hosts...)
	}
	return out
}

// urls reads one URL or a list of them.
func (f *siteField) urls() []*url.URL {
	var texts []string
	_, many := f.value.([]any)
	if many {
		texts = f.texts("ssh://me@head.example.org", false)
	} else if s, ok := f.text("ssh://me@head.example.org"); ok {
		texts = []string{s}
	}
	if len(texts) > maxURLs {
		f.errorf("the list has %d URLs, but the limit is %d", len(texts), maxURLs)
		return nil
	}

	var out []*url.URL
	for i, s := range texts {
		errorf := func(format string, args ...any) {
			p := f.path
			if many {
				p = append(slices.Clone(p), fmt.Sprint(i))
			}
			f.r.errorf(p, f.site, "%s: "+format, append([]any{f.key}, args...)...)
		}

		u, err := url.Parse(s)
		switch {
		case err != nil:
			// Do not show the parser's error. It repeats the URL, which may contain a password.
			errorf("the value is not a URL")
			f.hintf("write, for example, ssh://me@head.example.org")
			continue
		case u.Scheme == "":
			errorf("%q has no scheme", u.Redacted())
			f.hintf("write, for example, %q", "ssh://"+cmp.Or(strings.TrimLeft(u.Redacted(), "/"), "me@head.example.org"))
			continue
		}

		if f.r.rules.URL != nil {
			if err := f.r.rules.URL(u); err != nil {
				errorf("%v", err)
				continue
			}
		}
		out = append(out, u)
	}
	return out
}
