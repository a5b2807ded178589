package conda

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Search returns all builds of the named packages for a target. The channels are those of a [Request]. A name
// that no channel has is not an error. The packages have no URL.
func (r *Resolver) Search(ctx context.Context, names, channels []string, on Target) ([]Package, error) {
	t, err := findTool()
	if err != nil {
		return nil, err
	}
	t.runner = r.Tools
	r.Report("looking up versions with " + t.name)

	dir, err := os.MkdirTemp(r.Temp, "search-")
	if err != nil {
		return nil, err
	}
	defer disk.Remove(dir) //nolint:errcheck // the caller removes r.Temp

	c, err := t.configuration(ctx, dir)
	if err != nil {
		return nil, fmt.Errorf("read the configuration of %s: %w", t.name, err)
	}

	first, _ := channelsFor(Request{Channels: channels}, c.Channels)
	args := []string{"search", "--json"}
	if t.name == "conda" {
		args = append(args, "--skip-flexible-search")
	} else {
		args = append(args, "--platform", on.Subdir)
	}
	if t.name == "pixi" { // the other tools add the user's channels themselves
		first = append(first, c.Channels...)
	}
	for _, channel := range first {
		args = append(args, "--channel", channel)
	}

	var found []Package
	for _, query := range t.queries(names) {
		var output map[string]json.RawMessage
		err := t.run(ctx, dir, on.overrides(), &output, append(args, query)...)
		if failure, ok := errors.AsType[*toolError](err); ok && failure.notFound {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("%s search: %w", t.name, err)
		}
		for _, p := range searchResults(output) {
			if slices.Contains(names, p.Name) {
				found = append(found, Package{Name: p.Name, Version: p.Version, Build: p.Build, Depends: p.Depends})
			}
		}
	}
	return found, nil
}

// queries returns the arguments of the searches that together find the named packages. Each search takes
// seconds, so all names are combined into one regular expression, except for conda, which accepts none.
func (s solver) queries(names []string) []string {
	if s.name == "conda" {
		return names
	}
	var quoted []string
	for _, name := range names {
		quoted = append(quoted, regexp.QuoteMeta(name))
	}
	return []string{"^(" + strings.Join(quoted, "|") + ")$"}
}

// searchResults returns the packages in the output of a search. Conda groups them by name and pixi by
// platform, while micromamba lists them under "result".
func searchResults(output map[string]json.RawMessage) (list []Package) {
	if result, ok := output["result"]; ok {
		var all struct{ Pkgs []Package }
		_ = json.Unmarshal(result, &all) // a search without results has no list
		return all.Pkgs
	}
	for _, group := range output {
		var packages []Package
		_ = json.Unmarshal(group, &packages) // other keys hold no packages
		list = append(list, packages...)
	}
	return list
}
