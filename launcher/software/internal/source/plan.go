package source

import (
	"cmp"
	"context"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/platform"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Plan describes how hosts of one platform get the packages of a source. The source adds downloads, files and
// installation steps to it. "zorilla plan" then prints [Plan.Estimate], and a run calls [Plan.Execute].
type Plan struct {
	Ctx    context.Context
	Query  *Query
	Name   wire.Digest // identifies the source's packages
	From   string      // the source's label
	Host   platform.Platform
	Lacks  []string     // the items that the host was found to lack, such as "Python 3.12"
	Report func(string) // receives a description of each slow step

	// Untrusted is set if an untrusted project chooses the packages. Tools then confines its programs.
	Untrusted bool
	Tools     tool.Runner
	Cache     *cache.Cache
	Dir       string // holds the generated files of the set; no tool can write to it
	Scratch   string // holds temporary files

	Set Set
	// Recipe is the host's recipe. Use [Plan.AddSteps] for its steps.
	Recipe install.Recipe

	downloads []download
	items     []item   // the steps and the work that Execute has not reached yet
	withheld  []string // see [Plan.Getenv]
	cleanups  []func()
}

// A Set holds the files that a host of one platform needs to install the packages.
type Set struct {
	Files []File
	Bytes int64 // total size of the files
	// Warnings describe how the installed packages will differ from those that the command uses on this
	// machine. They apply to every run that uses the set.
	Warnings []string
	// Differences are judged for each run, because programs with different imports share a set.
	Differences []Difference `json:",omitempty"`
	Listing     *Listing     `json:",omitempty"` // likewise; nil if the set has no list of Python packages
	// Unfit is the reason why hosts of the set's platform cannot use it, or empty. Such a set is not an error,
	// because the platform of a site is only assumed until a host asks for the packages.
	Unfit string
	// Note describes the content of a fallback for the user. It is empty for other layers.
	Note string `json:",omitempty"`
	// Digest identifies the content of an image for the user, such as "sha256:HEX". It is empty for other layers.
	Digest string `json:",omitempty"`
}

// A File is one file or directory of a [Set]. Src is its local path, and Dst is its slash-separated path in the set.
type File struct{ Src, Dst string }

// A Size describes a group of packages, as far as that is known without a download.
type Size struct {
	Count    int   // number of packages; 0 if the files are not packages
	Bytes    int64 // total size
	Download int64 // bytes that are not on this machine yet
	Unsized  int   // number of packages whose size is unknown
}

type download struct {
	cache.File
	access *cache.Access
}

// An item is an installation step, or work on this machine.
type item struct {
	step install.Step
	work func() error
	size Size
}

// Warn adds a warning to the set.
func (p *Plan) Warn(text string) { p.Set.Warnings = append(p.Set.Warnings, text) }

// Add adds the local file or directory src to the set as dst.
func (p *Plan) Add(src, dst string) { p.Set.Files = append(p.Set.Files, File{src, dst}) }

// Has reports whether the set has a file with the path dst.
func (p *Plan) Has(dst string) bool {
	return slices.ContainsFunc(p.Set.Files, func(f File) bool { return f.Dst == dst })
}

// Write adds a generated file with the given content to the set.
func (p *Plan) Write(dst string, data []byte) error {
	path := filepath.Join(p.Dir, url.PathEscape(dst))
	p.Add(path, dst)
	return os.WriteFile(path, data, 0o600)
}

// Download adds a package file to the set as dst. The file is downloaded before any later work starts.
func (p *Plan) Download(access *cache.Access, f cache.File, dst string) error {
	if err := p.checkFile(f); err != nil || p.Has(dst) {
		return err
	}
	p.downloads = append(p.downloads, download{f, access})
	p.Add(p.Cache.PathOf(f), dst)
	return nil
}

// Fetch downloads a file at once, and returns its path in the cache. Only the work of [Plan.Later] may call it.
func (p *Plan) Fetch(access *cache.Access, f cache.File) (string, error) {
	if err := p.checkFile(f); err != nil {
		return "", err
	}
	return p.Cache.PathOf(f), p.Cache.Fetch(p.Ctx, access, []cache.File{f})
}

// AddSteps appends installation steps.
func (p *Plan) AddSteps(steps ...install.Step) {
	for _, step := range steps {
		p.items = append(p.items, item{step: step})
	}
}

// Link makes the recipe create a symbolic link in each worker's directory.
func (p *Plan) Link(path, target string) {
	if p.Recipe.Links == nil {
		p.Recipe.Links = make(map[string]string)
	}
	p.Recipe.Links[path] = target
}

// Later adds work that only a run does, such as building or packing a package. The size is that of its expected
// result. The work may add to the plan. Its installation steps take the place that it has among the other steps.
func (p *Plan) Later(size Size, work func() error) {
	p.items = append(p.items, item{work: work, size: size})
}

// Estimate returns the expected size of the set. It omits the tools that install the packages.
func (p *Plan) Estimate() (total Size) {
	downloaded := make(map[string]bool)
	for _, d := range p.downloads {
		cached := p.Cache.PathOf(d.File)
		downloaded[cached] = true
		size, err := localfs.Size(cached)
		if err != nil && d.Path != "" {
			size, err = localfs.Size(d.Path)
		}
		if err != nil {
			size = d.Size
			total.Download += size
		}

		total.Count++
		total.Bytes += size
		if size == 0 {
			total.Unsized++
		}
	}

	for _, f := range p.Set.Files {
		if !downloaded[f.Src] && !disk.IsInside(p.Dir, f.Src) {
			size, _ := localfs.Size(f.Src) // a run reports the error
			total.Bytes += size
		}
	}
	for _, it := range p.items {
		total.Count += it.size.Count
		total.Bytes += it.size.Bytes
		total.Download += it.size.Download
		total.Unsized += it.size.Unsized
	}
	return total
}

// Execute downloads the files and does the work, in the order of their addition. It completes p.Set and p.Recipe.
// The caller must have the cache's lock.
func (p *Plan) Execute() error {
	queue := p.items
	for ; len(queue) > 0; queue = queue[1:] {
		it := queue[0]
		if it.work == nil {
			p.Recipe.Steps = append(p.Recipe.Steps, it.step)
			continue
		}

		p.items = nil
		if err := cmp.Or(context.Cause(p.Ctx), p.download()); err != nil {
			return err
		}
		if err := it.work(); err != nil {
			return err
		}
		queue = slices.Insert(queue, 1, p.items...)
	}
	return p.download()
}

// download fetches the files that have been added since the last call.
func (p *Plan) download() error {
	for len(p.downloads) > 0 {
		access := p.downloads[0].access
		var files []cache.File
		p.downloads = slices.DeleteFunc(p.downloads, func(d download) bool {
			if d.access == access {
				files = append(files, d.File)
			}
			return d.access == access
		})
		if err := p.Cache.Fetch(p.Ctx, access, files); err != nil {
			return err
		}
	}
	return nil
}

// Defer makes [Plan.Close] call f. It is for the files and connections that later work needs.
func (p *Plan) Defer(f func()) { p.cleanups = append(p.cleanups, f) }

// Close calls the functions of [Plan.Defer], in reverse order.
func (p *Plan) Close() {
	for _, f := range slices.Backward(p.cleanups) {
		f()
	}
}
