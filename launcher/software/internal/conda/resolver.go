package conda

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Minor versions of glibc 2.
const (
	// commonGlibc is the version for which packages are resolved even if the hosts have a newer one, so that
	// nearly all sites can use the same solution.
	commonGlibc = 28
	// anyGlibc satisfies every package.
	anyGlibc = 99
)

// A Request describes an environment to resolve.
type Request struct {
	Specs []string // such as "numpy>=2"
	// Channels lists channels in the order of priority. The user's channels follow, unless the list contains
	// "nodefaults". If there is no channel at all, conda-forge is used.
	Channels []string
}

// A Resolver resolves requests with the user's tool, and caches the solutions.
type Resolver struct {
	Settings *Settings
	Tools    tool.Runner
	Cache    string       // directory for the solutions
	Temp     string       // directory in which temporary directories are created
	Report   func(string) // receives a description of a slow step
	Warn     func(string) // receives a warning about a solution
}

// A solution is the cached result of a request.
type solution struct {
	Specs    []string // sorted
	Packages []Package
	// TooOld is the newest glibc for which the request is known to have no solution, or 0.
	TooOld int
}

func (s solution) glibc() int {
	minor, _ := GlibcNeeded(s.Packages)
	return minor
}

// Resolve returns the packages for a request, without credentials. It downloads none of them.
//
// A request gets the same packages in every run and on every host whose glibc is new enough for them. A
// request that adds specs to an earlier one keeps the earlier packages if the new specs allow that.
//
// If the request can be resolved only for a newer glibc than the target's, Resolve returns those packages. The
// caller must check them with [GlibcNeeded].
func (r *Resolver) Resolve(ctx context.Context, request Request, on Target) ([]Package, error) {
	r.Settings.AddLogins(strings.Join(slices.Concat(request.Channels, request.Specs), "\n"))
	h := sha256.New()
	r.Settings.Identify(h)
	fmt.Fprintf(h, "%s %s %q", on.Subdir, on.CUDA, tool.Redact(strings.Join(request.Channels, "\n")))
	group := fmt.Sprintf("%.12x", h.Sum(nil))
	specs := strings.Split(tool.Redact(strings.Join(request.Specs, "\n")), "\n")
	specs = slices.Compact(slices.Sorted(slices.Values(specs)))

	same, base := related(r.load(group), specs, on.Glibc)
	s, found := reusable(same, on.Glibc)
	if !found {
		var err error
		if s, err = r.solve(ctx, request, base, on); err != nil {
			return nil, err
		}
		s.Specs = specs
		if err := r.save(group, s); err != nil {
			return nil, fmt.Errorf("cache the resolved versions: %w", err)
		}
	}
	if len(same) > 0 && s.glibc() < same[0].glibc() {
		if changed := otherVersions(s.Packages, same[0].Packages); changed != "" {
			r.Warn(fmt.Sprintf("hosts with glibc 2.%d get other versions of conda packages than newer hosts: %s", on.Glibc, changed))
		}
	}
	return s.Packages, nil
}

// related returns the solutions for the same specs, starting with the one that needs the newest glibc. It also
// returns the solution for the largest subset of the specs that runs on glibc 2.minor, which may be empty.
func related(all []solution, specs []string, minor int) (same []solution, base solution) {
	slices.SortStableFunc(all, func(a, b solution) int { return cmp.Compare(b.glibc(), a.glibc()) })
	for _, s := range all {
		switch {
		case slices.Equal(s.Specs, specs):
			same = append(same, s)
		case slices.ContainsFunc(s.Specs, func(spec string) bool { return !slices.Contains(specs, spec) }): // the solution has a package that is not wanted
		case len(s.Specs) > len(base.Specs) && (s.glibc() <= minor || minor <= s.TooOld):
			base = s
		}
	}
	return same, base
}

// reusable returns the first solution that runs on glibc 2.minor. If it is known that no solution does, it
// returns one that needs a newer glibc.
func reusable(same []solution, minor int) (_ solution, found bool) {
	i := slices.IndexFunc(same, func(s solution) bool { return s.glibc() <= minor })
	if i < 0 {
		i = slices.IndexFunc(same, func(s solution) bool { return minor <= s.TooOld })
	}
	if i < 0 {
		return solution{}, false
	}
	return same[i], true
}

// otherVersions describes the packages of list whose version is not that in usual, or returns "".
func otherVersions(list, usual []Package) string {
	var changed []string
	for _, p := range list {
		i := slices.IndexFunc(usual, func(u Package) bool { return u.Name == p.Name })
		if i >= 0 && usual[i].Version != p.Version {
			changed = append(changed, fmt.Sprintf("%s %s instead of %s", p.Name, p.Version, usual[i].Version))
		}
	}
	return shortlist.Of(changed, 5)
}

// pinned returns the request with additional specs that keep the packages of base. The specs that base lacks
// come last, because pixi uses the last spec for a package.
func pinned(request Request, base solution) Request {
	var old, pins, added []string
	for _, spec := range request.Specs {
		if slices.Contains(base.Specs, tool.Redact(spec)) {
			old = append(old, spec)
		} else {
			added = append(added, spec)
		}
	}
	for _, p := range base.Packages {
		pins = append(pins, fmt.Sprintf("%s ==%s %s", p.Name, p.Version, p.Build))
	}
	return Request{Specs: slices.Concat(old, pins, added), Channels: request.Channels}
}

// solve runs the user's tool until it finds a solution. It prefers a solution that has the packages of base. It
// tries a newer glibc only if the tool reports that the older one is the obstacle.
func (r *Resolver) solve(ctx context.Context, request Request, base solution, on Target) (s solution, err error) {
	t, err := findTool()
	if err != nil {
		return s, err
	}
	t.runner = r.Tools
	r.Report("resolving versions with " + t.name)

	dir, err := os.MkdirTemp(r.Temp, "config-")
	if err != nil {
		return s, err
	}
	defer localfs.RemoveDir(dir)
	c, err := t.configuration(ctx, dir)
	if err != nil {
		return s, fmt.Errorf("read the configuration of %s: %w", t.name, err)
	}

	for _, minor := range slices.Compact([]int{min(on.Glibc, commonGlibc), on.Glibc, anyGlibc}) {
		on.Glibc = minor
		if len(base.Packages) > 0 {
			if s.Packages, err = r.solveOnce(ctx, t, c, pinned(request, base), on); err == nil {
				return s, nil
			}
		}

		s.Packages, err = r.solveOnce(ctx, t, c, request, on)
		failure, failed := errors.AsType[*toolError](err)
		if !failed {
			return s, err
		}
		if minor == 0 || !failure.glibc {
			break
		}
		s.TooOld = minor
	}
	return s, hint.Errorf(fmt.Errorf("%s cannot resolve the packages for %s: %w", t.name, on.Subdir, err),
		"check the names and the connection to the channels with %s search NAME; write a package of another channel as CHANNEL::NAME", t.name)
}

// solveOnce runs the tool in a temporary directory, and moves the credentials of the packages to the settings.
func (r *Resolver) solveOnce(ctx context.Context, t solver, c configuration, request Request, on Target) ([]Package, error) {
	dir, err := os.MkdirTemp(r.Temp, "solve-")
	if err != nil {
		return nil, err
	}
	list, err := t.solve(ctx, dir, c, request, on)
	for i, p := range list {
		r.Settings.AddLogins(p.URL)
		list[i].URL = tool.Redact(p.URL)
	}
	return list, errors.Join(err, disk.Remove(dir))
}

// load returns the cached solutions of a group, whose requests differ only in their specs.
func (r *Resolver) load(group string) (all []solution) {
	entries, _ := os.ReadDir(r.Cache)
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), group) {
			continue
		}
		var s solution
		data, err := os.ReadFile(filepath.Join(r.Cache, entry.Name()))
		if err == nil && json.Unmarshal(data, &s) == nil {
			all = append(all, s)
		}
	}
	return all
}

// save adds a solution to the cache. It replaces a solution for the same specs that needs the same glibc.
func (r *Resolver) save(group string, s solution) error {
	data, err := json.Marshal(s)
	if err != nil {
		return err
	}
	name := fmt.Sprintf("%s-%.12x-%d.json", group, sha256.Sum256([]byte(strings.Join(s.Specs, "\n"))), s.glibc())
	temp := filepath.Join(r.Temp, name)
	if err := os.WriteFile(temp, data, 0o600); err != nil {
		return err
	}
	return cmp.Or(os.MkdirAll(r.Cache, 0o700), os.Rename(temp, filepath.Join(r.Cache, name)))
}

// Forget removes the solutions with an unavailable package from the directory cache, so that their requests are
// resolved again.
func Forget(cache string, unavailable func(Package) bool) {
	entries, _ := os.ReadDir(cache)
	for _, entry := range entries {
		var s solution
		path := filepath.Join(cache, entry.Name())
		data, err := os.ReadFile(path)
		if err == nil && json.Unmarshal(data, &s) == nil && slices.ContainsFunc(s.Packages, unavailable) {
			os.Remove(path)
		}
	}
}
