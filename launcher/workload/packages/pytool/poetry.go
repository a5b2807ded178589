package pytool

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode/utf16"

	"github.com/pelletier/go-toml/v2"

	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pydist"
)

// A poetryLock holds the fields of a poetry.lock that this package uses.
type poetryLock struct {
	Package  []poetryPackage
	Metadata struct {
		Python string                  `toml:"python-versions"`
		Hash   string                  `toml:"content-hash"`
		Files  map[string][]lockedFile // before version 2.0 of the format
	}
}

type poetryPackage struct {
	Name, Version     string
	Optional, Develop bool
	Groups            []string // since version 2.1 of the format
	Markers           any      // a string, or a table with a string for each group
	Files             []lockedFile
	Dependencies      map[string]any
	Source            struct {
		Type, URL, Reference, Subdirectory string
		Commit                             string `toml:"resolved_reference"`
	}
}

// readPoetry parses a poetry.lock.
func readPoetry(lock, manifest []byte, choice Choice) (*Lock, error) {
	var file poetryLock
	if err := toml.Unmarshal(lock, &file); err != nil {
		return nil, err
	}
	l := &Lock{Python: file.Metadata.Python}
	l.Stale = manifest != nil && file.Metadata.Hash != "" && file.Metadata.Hash != contentHash(manifest, !beforeGroups.Match(lock))
	settings := tableOf(manifest, "tool.poetry")
	groups, _ := settings["group"].(map[string]any)
	isOptional := func(group string) bool {
		table, _ := groups[group].(map[string]any)
		return table["optional"] == true
	}
	for _, e := range file.Package {
		var markers []string
		for _, group := range e.Groups {
			if choice.selects(group, isOptional(group)) {
				markers = append(markers, choice.withoutExtras(e.markerIn(group)))
			}
		}
		if e.Groups == nil {
			l.AllGroups = l.AllGroups || slices.ContainsFunc(slices.Collect(maps.Keys(groups)), isOptional)
			if !e.Optional || choice.AllExtras || len(choice.Extras) > 0 {
				markers = file.markersOfUses(e.Name, manifest)
			}
		}
		if len(markers) > 0 {
			l.Packages = append(l.Packages, e.convert(anyOf(markers), file.Metadata.Files[e.Name]))
		}
	}
	if settings["package-mode"] != false {
		name, _ := cmp.Or(tableOf(manifest, "project")["name"], settings["name"]).(string)
		l.addRoot(name, choice)
	}
	return l, nil
}

// markerIn returns the package's marker in one of its groups.
func (e *poetryPackage) markerIn(group string) string {
	value := e.Markers
	if table, ok := value.(map[string]any); ok {
		value = table[group]
	}
	marker, _ := value.(string)
	return marker
}

func (e *poetryPackage) convert(marker string, oldFiles []lockedFile) Package {
	p := Package{
		Name:         e.Name,
		Version:      e.Version,
		Marker:       marker,
		Hashes:       hashesOf(slices.Concat(e.Files, oldFiles)),
		Subdirectory: e.Source.Subdirectory,
		Editable:     e.Develop,
	}
	switch source := e.Source; source.Type {
	case "legacy":
		p.Index = Index{source.Reference, source.URL}
	case "git":
		p.Git, p.Commit = source.URL, source.Commit
	case "url":
		p.URL = source.URL
	case "file", "directory":
		p.Path = source.URL
	}
	return p
}

// anyOf returns a marker that is true if one of the markers is. An empty marker is always true.
func anyOf(markers []string) string {
	if slices.Contains(markers, "") {
		return ""
	}
	markers = slices.Compact(slices.Sorted(slices.Values(markers)))
	if len(markers) == 1 {
		return markers[0]
	}
	return "(" + strings.Join(markers, ") or (") + ")"
}

// extraTest matches a test for an extra in a marker, and captures its operator and the name.
var extraTest = lazyregexp.New(`\bextra *(==|!=) *["']([^"']*)["']`)

// withoutExtras replaces each test for an extra in a marker by a test with the same result on every platform.
func (c Choice) withoutExtras(marker string) string {
	return extraTest.ReplaceAllStringFunc(marker, func(test string) string {
		m := extraTest.FindStringSubmatch(test)
		isChosen := c.AllExtras || slices.ContainsFunc(c.Extras, func(extra string) bool { return pydist.Normalize(extra) == pydist.Normalize(m[2]) })
		if isChosen == (m[1] == "==") {
			return `python_version >= "3"`
		}
		return `python_version < "3"`
	})
}

// markersOfUses returns the marker of each dependency on a package. A lock of Poetry 1 has no other markers.
// The result is not empty, and errs on the side of installing the package.
func (l *poetryLock) markersOfUses(name string, manifest []byte) (markers []string) {
	tables := []map[string]any{tableOf(manifest, "tool.poetry.dependencies"), tableOf(manifest, "tool.poetry.dev-dependencies")}
	for group := range tableOf(manifest, "tool.poetry.group") {
		tables = append(tables, tableOf(manifest, "tool.poetry.group."+group+".dependencies"))
	}
	for _, p := range l.Package {
		tables = append(tables, p.Dependencies)
	}
	for _, table := range tables {
		for key, value := range table {
			if pydist.Normalize(key) != pydist.Normalize(name) {
				continue
			}
			uses, isList := value.([]any)
			if !isList {
				uses = []any{value}
			}
			for _, use := range uses {
				fields, _ := use.(map[string]any)
				marker, _ := fields["markers"].(string)
				if platform, ok := fields["platform"].(string); ok && marker == "" {
					marker = fmt.Sprintf("sys_platform == %q", platform)
				}
				markers = append(markers, Choice{AllExtras: true}.withoutExtras(marker))
			}
		}
	}
	if len(markers) == 0 {
		return []string{""}
	}
	return markers
}

// beforeGroups matches the first line of a lock file whose content-hash does not cover [dependency-groups].
var beforeGroups = lazyregexp.New(`^# .* by Poetry (1\.|2\.[012]\.)`)

// contentHash returns the content-hash that Poetry computes for a pyproject.toml.
func contentHash(manifest []byte, withGroups bool) string {
	pick := func(table map[string]any, keys ...string) map[string]any {
		picked := maps.Clone(table)
		maps.DeleteFunc(picked, func(key string, _ any) bool { return !slices.Contains(keys, key) })
		return picked
	}
	oldKeys := []string{"dependencies", "dev-dependencies", "source", "extras"}
	settings := pick(tableOf(manifest, "tool.poetry"), append(oldKeys, "group")...)
	content := make(map[string]any)
	if project := pick(tableOf(manifest, "project"), "requires-python", "dependencies", "optional-dependencies"); len(project) > 0 {
		content["project"] = project
	}
	if groups := tableOf(manifest, "dependency-groups"); len(groups) > 0 && withGroups {
		content["dependency-groups"] = groups
	}
	if len(content) > 0 {
		content["tool"] = map[string]any{"poetry": settings}
	} else { // the form of Poetry 1
		for _, key := range oldKeys {
			content[key] = nil
		}
		maps.Copy(content, settings)
	}
	sum := sha256.Sum256([]byte(pythonJSON(content)))
	return hex.EncodeToString(sum[:])
}

// pythonJSON encodes a value of a TOML file as Python's json.dumps does with sort_keys.
func pythonJSON(value any) string {
	var parts []string
	switch v := value.(type) {
	case nil:
		return "null"
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(v)) {
			parts = append(parts, pythonJSON(key)+": "+pythonJSON(v[key]))
		}
		return "{" + strings.Join(parts, ", ") + "}"
	case []any:
		for _, item := range v {
			parts = append(parts, pythonJSON(item))
		}
		return "[" + strings.Join(parts, ", ") + "]"
	case string:
		for _, unit := range utf16.Encode([]rune(v)) {
			if unit > '~' {
				parts = append(parts, fmt.Sprintf(`\u%04x`, unit))
			} else {
				quoted := strconv.Quote(string(rune(unit)))
				parts = append(parts, quoted[1:len(quoted)-1])
			}
		}
		return `"` + strings.Join(parts, "") + `"`
	}
	return fmt.Sprint(value)
}

// Login returns the user name and password that Poetry has for an index, from its environment variables or
// its auth.toml. It does not read the system's keyring.
func (x Index) Login() (user, password string) {
	variable := "POETRY_HTTP_BASIC_" + strings.ToUpper(strings.ReplaceAll(pydist.Normalize(x.Name), "-", "_"))
	user, password = os.Getenv(variable+"_USERNAME"), os.Getenv(variable+"_PASSWORD")
	if user+password != "" {
		return user, password
	}
	config, _ := os.UserConfigDir()
	file, _ := os.ReadFile(filepath.Join(cmp.Or(os.Getenv("POETRY_CONFIG_DIR"), filepath.Join(config, "pypoetry")), "auth.toml"))
	login, _ := tableOf(file, "http-basic")[x.Name].(map[string]any)
	user, _ = login["username"].(string)
	password, _ = login["password"].(string)
	return user, password
}
