package conda

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/platform"
)

// A Target describes the hosts for which packages are resolved.
type Target struct {
	Subdir string // conda's name for the platform, such as "linux-64"
	Glibc  int    // the hosts have glibc 2.Glibc; 0 on macOS
	CUDA   string // the newest version of CUDA that the GPU driver supports; empty means no GPU
}

// macOSVersion returns the version that is assumed for hosts with macOS. This machine is the only such host of a run.
func macOSVersion() string {
	if here := platform.Local(); here.Family == "macosx" {
		return fmt.Sprintf("%d.%d", here.Major, here.Minor)
	}
	return "14.0"
}

// kernel returns the version of Linux that is assumed for the hosts. The versions are those of CentOS 7 and
// RHEL 8, for which conda-forge builds.
func (t Target) kernel() string {
	if t.Glibc < commonGlibc {
		return "3.10"
	}
	return "4.18"
}

// overrides returns the variables that replace all virtual packages of this machine by those of the target.
// An empty value removes a virtual package.
func (t Target) overrides() []string {
	_, processor, _ := strings.Cut(t.Subdir, "-")
	if processor == "64" {
		processor = "x86_64"
	}
	env := []string{"CONDA_SUBDIR=" + t.Subdir, "CONDA_OVERRIDE_ARCHSPEC=" + processor, "CONDA_OVERRIDE_CUDA=" + t.CUDA}
	if t.Glibc == 0 {
		return append(env, "CONDA_OVERRIDE_OSX="+macOSVersion())
	}
	return append(env, fmt.Sprintf("CONDA_OVERRIDE_GLIBC=2.%d", t.Glibc), "CONDA_OVERRIDE_LINUX="+t.kernel())
}

const (
	condaForge = "conda-forge"
	// noDefaults is the entry in a list of channels that excludes the user's channels.
	noDefaults = "nodefaults"
)

// configuration holds the settings that a tool reports. It has the JSON names of all tools.
type configuration struct {
	Channels      []string `json:"channels"`
	PixiChannels  []string `json:"default-channels"`
	PackageCaches []string `json:"pkgs_dirs"`
}

// configuration asks the tool for its settings.
func (s solver) configuration(ctx context.Context, dir string) (c configuration, err error) {
	args := []string{"config", "list", "--json"}
	switch s.name {
	case "conda":
		args = []string{"config", "--json", "--show", "channels", "pkgs_dirs"}
	case "mamba", "micromamba":
		args = append(args, "channels")
	}
	err = s.run(ctx, dir, nil, &c, args...)
	c.Channels = append(c.Channels, c.PixiChannels...)
	return c, err
}

// channelsFor returns the channels for a request in the order of priority, given the user's own channels. Those
// in first come before the user's channels, and those in last come after them.
func channelsFor(r Request, own []string) (first, last []string) {
	first = slices.DeleteFunc(slices.Clone(r.Channels), func(channel string) bool { return channel == noDefaults })
	if len(first)+len(own) == 0 {
		first = []string{condaForge}
	}
	for _, spec := range r.Specs {
		channel, _ := splitSpec(spec)
		if channel == "bioconda" && !slices.Contains(slices.Concat(first, own), condaForge) {
			first = append(first, condaForge) // bioconda is built against conda-forge
		}
		if channel != "" && !slices.Contains(slices.Concat(first, own, last), channel) {
			last = append(last, channel)
		}
	}
	return first, last
}

// solve runs the tool once, in the empty directory dir. The URLs of the packages may contain credentials.
func (s solver) solve(ctx context.Context, dir string, c configuration, r Request, on Target) ([]Package, error) {
	exclusive := slices.Contains(r.Channels, noDefaults)
	if exclusive {
		c.Channels = nil
	}

	first, last := channelsFor(r, c.Channels)
	if s.name == "pixi" {
		return s.solveWithPixi(ctx, dir, slices.Concat(first, c.Channels, last), r.Specs, on)
	}

	// These tools add the channels of specs by themselves.
	args := []string{"create", "--dry-run", "--json", "--yes", "--prefix", filepath.Join(dir, "env")}
	if s.name != "conda" {
		args = append(args, "--platform", on.Subdir)
	}
	env := on.overrides()
	switch list := strings.Join(first, ","); {
	case exclusive && tool.Redact(list) == list:
		args = append(args, "--override-channels")
		for _, channel := range first {
			args = append(args, "--channel", channel)
		}
	case list != "": // other users can read the arguments, but not the variables
		env = append(env, "CONDA_CHANNELS="+strings.TrimSuffix(list+","+s.runner.Share(os.Getenv("CONDA_CHANNELS")), ","))
	}

	var plan struct {
		Actions struct{ Fetch, Link []json.RawMessage }
	}
	if err := s.run(ctx, dir, env, &plan, append(args, r.Specs...)...); err != nil {
		return nil, err
	}
	return records(plan.Actions.Link, plan.Actions.Fetch, c.PackageCaches)
}

// records returns the full records of the packages to link. Conda reports the full record only for the
// packages that it would fetch. The records of the others are in its package caches.
func records(link, fetch []json.RawMessage, caches []string) ([]Package, error) {
	fetched := make(map[string]Package)
	for _, record := range fetch {
		var p Package
		if err := json.Unmarshal(record, &p); err != nil {
			return nil, err
		}
		fetched[p.Name] = p
	}

	var list []Package
	for _, record := range link {
		var entry struct {
			Package
			Dir string `json:"dist_name"`
		}
		if err := json.Unmarshal(record, &entry); err != nil {
			return nil, err
		}

		p := entry.Package
		if p.URL == "" {
			p = fetched[entry.Name]
		}
		for _, cache := range caches {
			data, err := os.ReadFile(filepath.Join(cache, entry.Dir, "info", "repodata_record.json"))
			if p.URL == "" && err == nil {
				_ = json.Unmarshal(data, &p) // a damaged record has no URL
			}
		}

		if p.URL == "" {
			return nil, hint.Errorf(fmt.Errorf("conda's package cache has no record of %s", entry.Dir), "run conda clean --packages --tarballs")
		}
		list = append(list, p)
	}
	return list, nil
}

// solveWithPixi locks a temporary workspace in dir, because pixi has no dry run. If several specs name the same
// package, pixi uses the last one.
func (s solver) solveWithPixi(ctx context.Context, dir string, channels, specs []string, on Target) ([]Package, error) {
	system := map[string]string{"macos": macOSVersion()}
	if on.Glibc > 0 {
		system = map[string]string{"libc": fmt.Sprintf("2.%d", on.Glibc), "linux": on.kernel()}
	}
	if on.CUDA != "" {
		system["cuda"] = on.CUDA
	}

	manifest, err := toml.Marshal(map[string]any{
		"workspace":           map[string]any{"name": "zorilla", "channels": channels, "platforms": []string{on.Subdir}},
		"system-requirements": system,
	})
	if err != nil {
		return nil, err
	}

	path := filepath.Join(dir, "pixi.toml")
	if err := os.WriteFile(path, manifest, 0o600); err != nil {
		return nil, err
	}

	env := []string{"PIXI_FROZEN=false", "PIXI_LOCKED=false"}
	if err := s.run(ctx, dir, env, nil, append([]string{"add", "--no-install", "--manifest-path", path}, specs...)...); err != nil {
		return nil, err
	}

	var locked []struct {
		Package
		Bytes int64 `json:"size_bytes"`
	}
	if err := s.run(ctx, dir, env, &locked, "list", "--json", "--frozen", "--no-install", "--manifest-path", path, "--platform", on.Subdir); err != nil {
		return nil, err
	}

	var list []Package
	for _, p := range locked {
		p.Size = p.Bytes
		list = append(list, p.Package)
	}
	return list, nil
}
