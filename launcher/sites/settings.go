package sites

import (
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

// ErrNotApplicable matches the error for a setting that applies to none of the chosen sites.
var ErrNotApplicable = errors.New("does not apply")

// A setting is one argument of --set: KEY=VALUE or SITE.KEY=VALUE.
type setting struct {
	text  string // the whole argument
	site  string // the site that the argument names; empty means every site that accepts the key
	key   Key
	value any // the parsed value, of the type that the TOML library returns for the key
}

// String returns the flag for use in a message. It omits the commands of setup, which may have secrets.
func (s *setting) String() string {
	if name, _, _ := strings.Cut(s.text, "="); s.key.Name == "setup" {
		return setFlag(name + "=...")
	}
	return setFlag(s.text)
}

func setFlag(text string) string { return "--set " + usershell.Quote(text) }

// SetFlag returns the flag that sets a key of a site, for use in a hint. The flag is quoted for a shell,
// because the value may be untrusted text from the site.
func SetFlag(site, key, value string) string {
	return setFlag(site + "." + key + "=" + value)
}

// splitSetting returns the parts of [SITE.]KEY=VALUE. The site may contain dots, and a key never does.
func splitSetting(text string) (site, key, value string) {
	key, value, _ = strings.Cut(text, "=")
	key = strings.TrimSpace(key)
	if i := strings.LastIndexByte(key, '.'); i > 0 {
		site = key[:i]
		key = key[i+1:]
	}
	return site, key, value
}

// parseSettings checks the keys of settings and the types of their values.
func parseSettings(texts []string) ([]*setting, error) {
	var list []*setting
	for _, text := range texts {
		s, err := parseSetting(text)
		if err != nil {
			return nil, err
		}
		list = append(list, s)
	}
	return list, nil
}

func parseSetting(text string) (*setting, error) {
	site, name, value := splitSetting(text)
	key, known := LookupKey(name)
	s := &setting{text: text, site: site, key: key}
	if !known {
		err := fmt.Errorf("%s: unknown key %q", s, name)
		if near := nearestName(name, keyNames()); near != "" {
			return nil, hint.Errorf(err, "did you mean %q?", near)
		}
		return nil, hint.Errorf(err, "write --set KEY=VALUE with one of the keys %s", strings.Join(keyNames(), ", "))
	}

	var ok bool
	s.value, ok = key.Type.parse(value)
	if ok && value != "" {
		return s, nil
	}

	err := fmt.Errorf("%s: %q is not a valid %s", s, value, key.Type)
	if value == "" {
		err = fmt.Errorf("%s: the value is missing", s)
	}
	return nil, hint.Errorf(err, "write, for example, %s", setFlag(key.Name+"="+key.Example))
}

// parse converts a value from the command line to the value that a sites file would have. TOML's quotes
// and brackets are accepted but not required.
func (t Type) parse(text string) (value any, ok bool) {
	var doc map[string]any
	if toml.Unmarshal([]byte("v = "+text), &doc) == nil && len(doc) == 1 {
		value = doc["v"]
	}
	if unquoted, ok := value.(string); ok {
		text = unquoted
	}

	switch t {
	case Integer:
		n, err := strconv.ParseInt(text, 10, 64)
		return n, err == nil
	case Number:
		n, err := strconv.ParseFloat(text, 64)
		return n, err == nil
	case Boolean:
		return text == "true", text == "true" || text == "false"
	case AddressOrBoolean:
		if b, ok := value.(bool); ok {
			return b, true
		}
		return text, true
	case List, Lines, URLs:
		if list, ok := value.([]any); ok {
			return list, true
		}
		var list []any
		for _, item := range t.items(text) {
			list = append(list, item)
		}
		if t == URLs && len(list) == 1 {
			return list[0], true
		}
		return list, true
	default:
		return text, true
	}
}

// items splits a list that is not valid TOML. It accepts [a,b], which is what a shell makes of ["a","b"].
func (t Type) items(text string) []string {
	inner, opens := strings.CutPrefix(text, "[")
	inner, closes := strings.CutSuffix(inner, "]")
	isShellTest := strings.HasPrefix(inner, " ") || strings.HasPrefix(inner, "[ ")
	isBracketed := opens && closes && !isShellTest
	switch {
	case isBracketed && len(splitAtCommas(text)) == 1:
		text = inner
	case t == Lines:
		return []string{text}
	}
	if t == URLs {
		return splitURLs(text)
	}
	return splitAtCommas(text)
}

// splitURLs splits text at the commas that precede a URL. Other commas belong to the options of a URL.
func splitURLs(text string) []string {
	var urls []string
	for i, part := range splitAtCommas(text) {
		hasScheme := strings.Contains(part, "://") || strings.HasSuffix(part, ":")
		if i == 0 || hasScheme {
			urls = append(urls, part)
		} else {
			urls[len(urls)-1] += "," + part
		}
	}
	return urls
}

// splitAtCommas splits text at the commas that are not in square brackets, and trims the parts.
func splitAtCommas(text string) []string {
	var parts []string
	depth := 0
	start := 0
	for i, c := range text {
		switch {
		case c == '[':
			depth++
		case c == ']':
			depth--
		case c == ',' && depth == 0:
			parts = append(parts, strings.TrimSpace(text[start:i]))
			start = i + 1
		}
	}
	return append(parts, strings.TrimSpace(text[start:]))
}

// Override returns the settings of an earlier command followed by those of a later one. It omits the
// earlier settings that a later one replaces.
func Override(earlier, later []string) []string {
	isReplaced := func(old string) bool {
		oldSite, oldKey, _ := splitSetting(old)
		return slices.ContainsFunc(later, func(text string) bool {
			site, key, _ := splitSetting(text)
			return key == oldKey && (site == "" || site == oldSite)
		})
	}
	return append(slices.DeleteFunc(slices.Clone(earlier), isReplaced), later...)
}

// A definition holds the input from which a site was read, so that it can be read again with the values of
// --set, or with the scheduler that was detected.
type definition struct {
	reader sitesReader    // a copy of the file's reader, without errors and without --set values
	base   Site           // the site's name and position
	table  map[string]any // the site's own keys
}

// withURL returns a copy of the definition whose table has only the key url.
func (d *definition) withURL(u *url.URL) *definition {
	other := *d
	other.table = map[string]any{"url": u.String()}
	return &other
}

// read returns the site with the --set values applied. It skips, and returns separately, those that do not
// apply to this kind of site.
func (d *definition) read(settings []*setting) (site *Site, skipped []*setting, err error) {
	r := d.reader
	table := maps.Clone(d.table)
	r.settings = merge(table, settings)
	site = r.site(d.base, table)
	site.definition = d
	if len(r.errs) == 0 {
		return site, nil, nil
	}

	var accepted []*setting
	for _, s := range settings {
		if slices.Contains(r.misplaced, s.key.Name) {
			skipped = append(skipped, s)
		} else {
			accepted = append(accepted, s)
		}
	}

	if len(skipped) == 0 {
		return nil, nil, r.err()
	}
	site, more, err := d.read(accepted)
	return site, append(skipped, more...), err
}

// merge writes settings into the table of a site, and returns the last effective setting of each key.
//
// A setting that names the site takes precedence over one that does not. Among equals, the items of a list
// add up, and for url and other types the last value wins.
func merge(table map[string]any, settings []*setting) map[string]*setting {
	effective := make(map[string]*setting)
	for _, s := range settings {
		name := s.key.Name
		value := s.value
		previous := effective[name]
		if previous != nil && previous.site != "" && s.site == "" {
			continue
		}
		if items, ok := value.([]any); ok && !s.isURL() && previous != nil && (previous.site == "") == (s.site == "") {
			before, _ := table[name].([]any)
			value = slices.Concat(before, items)
		}
		table[name] = value
		effective[name] = s
	}
	return effective
}

func (s *setting) isURL() bool { return s.key.Name == "url" }

// sitesOf returns the chosen sites that a setting addresses. A site can be addressed by its name or its host.
func (s *setting) sitesOf(chosen []*Site) ([]*Site, error) {
	if s.site == "" {
		return chosen, nil
	}

	names := Names(chosen)
	if i := slices.Index(names, s.site); i >= 0 {
		return chosen[i : i+1], nil
	}

	var found []*Site
	for _, site := range chosen {
		if slices.ContainsFunc(site.URLs, s.namesHostOf) {
			found = append(found, site)
		}
	}
	if len(found) > 0 {
		return found, nil
	}

	err := fmt.Errorf("%s %w: this command uses no site %q", s, ErrNotApplicable, s.site)
	if near := format.Nearest(s.site, names); near != "" {
		return nil, hint.Errorf(err, "did you mean %q?", near)
	}
	return nil, hint.Errorf(err, "add --site %s, or name one of these sites: %s", s.site, strings.Join(names, ", "))
}

// namesHostOf reports whether the setting's site is the host of u, as [USER@]HOST[:PORT].
func (s *setting) namesHostOf(u *url.URL) bool {
	host := strings.TrimPrefix(s.site, u.User.Username()+"@")
	return strings.EqualFold(host, u.Host) || strings.EqualFold(host, u.Hostname())
}

// notApplicable returns the error for a setting that the named sites do not accept.
func (s *setting) notApplicable(names ...string) error {
	kinds := s.key.For.String()
	switch {
	case s.key.needsHub:
		kinds += " (with a hub)"
	case s.key.Name == "hub" && s.value == "public":
		kinds = ForCluster.String() + " (with the value public)"
	case s.key.Name == "cache":
		kinds += " (if scratch and shared are the same directory)"
	}
	return fmt.Errorf("%s %w to %s %s: %s is only for these kinds of site: %s",
		s, ErrNotApplicable, format.Plural(len(names), "site"), strings.Join(names, ", "), s.key.Name, kinds)
}

// ambiguous returns the error for a key of a single site that would apply to several sites.
func (s *setting) ambiguous() error {
	err := fmt.Errorf("%s applies to several sites, but each site needs its own %s", s, s.key.Name)
	return hint.Errorf(err, "name one site: --set SITE.%s=VALUE", s.key.Name)
}

// applySettings returns the chosen sites with the settings applied. Every setting must apply to at least
// one site.
func applySettings(chosen []*Site, settings []*setting) ([]*Site, error) {
	own := make(map[*Site][]*setting)
	for _, s := range settings {
		addressed, err := s.sitesOf(chosen)
		if err != nil {
			return nil, err
		}
		if s.isURL() && len(addressed) > 1 {
			return nil, s.ambiguous()
		}
		for _, site := range addressed {
			own[site] = append(own[site], s)
		}
	}

	result := slices.Clone(chosen)
	accepting := make(map[*setting]int)
	refusing := make(map[*setting][]string)
	for i, site := range chosen {
		if len(own[site]) == 0 {
			continue
		}

		changed, skipped, err := applyToSite(site, own[site])
		if err != nil {
			return nil, err
		}
		result[i] = changed

		for _, s := range own[site] {
			if slices.Contains(skipped, s) {
				refusing[s] = append(refusing[s], site.Name)
			} else {
				accepting[s]++
			}
		}
	}

	for _, s := range settings {
		if accepting[s] == 0 {
			return nil, s.notApplicable(refusing[s]...)
		}
		if accepting[s] > 1 && s.key.PerSite {
			return nil, s.ambiguous()
		}
	}

	for i, site := range result {
		for _, s := range own[chosen[i]] {
			if site.MayHaveScheduler {
				site.Deferred = append(site.Deferred, DeferredSetting{Text: s.text, Required: accepting[s] == 1})
			}
		}
	}
	return result, nil
}

// applyToSite returns a copy of site with its settings applied, and the settings that cannot apply to it.
func applyToSite(site *Site, settings []*setting) (*Site, []*setting, error) {
	changed, skipped, err := site.definition.read(settings)
	if err != nil {
		return nil, nil, err
	}
	changed.MayHaveScheduler = site.MayHaveScheduler && !slices.ContainsFunc(settings, (*setting).isURL)
	if changed.MayHaveScheduler {
		skipped = slices.DeleteFunc(skipped, func(s *setting) bool { return s.key.For&ForCluster != 0 })
	}
	return changed, skipped, nil
}

// A DeferredSetting is a --set value for a host that may have a scheduler. Whether it applies is known
// only after the login; see [Site.DetectScheduler].
type DeferredSetting struct {
	Text     string
	Required bool // no other chosen site may accept it
}

// detected returns the site with the detected URL u and the --set values that it accepts. It returns an error
// if the site does not accept a value that no other site can accept either.
func (s *Site) detected(u *url.URL) (*Site, error) {
	var settings []*setting
	isRequired := make(map[*setting]bool)
	for _, deferred := range s.Deferred {
		parsed, err := parseSetting(deferred.Text)
		if err != nil {
			return nil, err
		}
		settings = append(settings, parsed)
		isRequired[parsed] = deferred.Required
	}

	site, skipped, err := s.definition.withURL(u).read(settings)
	if err != nil {
		return nil, err
	}
	site.MayHaveScheduler = false

	for _, setting := range skipped {
		reason := "the host has no scheduler"
		if site.hasQueue() {
			reason = "the host has " + site.Kind.Queue
		}
		err := fmt.Errorf("%s, so %w", reason, setting.notApplicable(site.Name))
		if isRequired[setting] {
			return nil, err
		}
		site.Skipped = append(site.Skipped, err.Error())
	}
	return site, nil
}
