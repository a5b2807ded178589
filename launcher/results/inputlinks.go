package results

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/codefile"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// Inputs describes where the originals of some inputs of a worker or task are.
type Inputs struct {
	Local  *staging.Originals // nil if there are no such inputs on this machine
	AtSite []SiteInput
}

// A SiteInput is an input that is stored at a site.
type SiteInput struct {
	Site   string
	Src    string // absolute path at the site
	Path   string // path in the worker's directory
	IsFile bool   // the input is known to be a regular file
}

// A Program is the worker or task that a path in a result set belongs to.
type Program struct {
	Index  uint32 // the rank of a worker
	Dir    string // the program's directory in the output directory
	Prefix string // the start of its paths in the set; empty for a worker
	Own    Inputs // the inputs that only this task has got
}

// SetCommonInputs names the inputs that all workers and tasks get. Find is called when the first link needs them, and
// again for each later one.
func (o *Outputs) SetCommonInputs(find func() Inputs) { o.common.Store(&find) }

// LinkInputs makes the links of a downloaded set that lead to their program's inputs lead to the originals. It warns of
// the other links that have no target. Root has the downloaded files. ProgramOf reports false for a path of no program.
// Results for "--out ." are left as they are, because their links work once they are in place.
//
// The links are the program's choice, so they must not give a site more than it was sent. See [Outputs.findOriginal]
// and [Outputs.linkAtSite]. The error matches [staging.ErrDestination], and the call may then be repeated.
func (o *Outputs) LinkInputs(ctx context.Context, set *ResultSet, files *staging.Arrived, root *os.Root, programOf func(name string) (Program, bool)) error {
	if o.cfg.InPlace || len(files.Loose)+len(files.Skipped) == 0 {
		return nil
	}
	set.links = nil
	if where, err := o.cfg.Holders.Locate(ctx, o.holder(set)); err == nil {
		set.isLocal = where.Local
		set.isOfOutSite = o.cfg.Site != nil && where.Site != nil && where.Site.Name == o.cfg.Site.cfg.Path.Site
	}

	// A program that resolves the link to its input at a site gets the absolute path there.
	files.Skipped = slices.DeleteFunc(files.Skipped, func(s staging.Skipped) bool {
		if o.cfg.Site == nil || s.Reason != wire.AbsentLink || !path.IsAbs(s.Detail) {
			return false
		}
		p, ok := programOf(s.Name)
		isLinked := ok && o.linkAtSite(set, p, s.Name, s.Detail)
		if isLinked {
			files.SkippedCount--
		}
		return isLinked
	})

	originals := make(map[string]string) // by the end of a link, because a directory takes long to check
	for _, link := range files.Loose {
		p, ok := programOf(link.Name)
		if !ok {
			continue
		}
		name := staging.ResultName(link.Name)
		end := strings.TrimPrefix(link.End, p.Prefix)
		dir := p.Dir + "/" + strings.TrimPrefix(name, p.Prefix)

		if link.ToDir {
			if o.hasInputsIn(p, end) {
				o.warnLoose(dir, end, "has only the files that the program wrote", "the program's inputs are only in your own directory of that name")
			}
			continue
		}

		if o.cfg.Site != nil && !o.linkAtSite(set, p, link.Name, end) {
			o.warnLoose(o.cfg.Site.cfg.Path.String()+"/"+dir, end, notReturned, "let the program copy the file, or give it an --input at that site")
		}
		if !isLink(root, name) { // the link has stayed at the site, or has a substitute
			continue
		}

		if _, isKnown := originals[link.End]; !isKnown {
			originals[link.End] = o.findOriginal(set, p, end)
		}
		var err error
		switch original := originals[link.End]; {
		case original == "":
			o.warnLoose(dir, end, notReturned, "if you need the file there, let the program copy it")
		case isEarlierResult(original):
			err = replaceWithOriginal(root, name, original)
		default:
			err = disk.ReplaceLink(root, name, original)
		}
		if err != nil {
			return staging.DestinationError(err)
		}
	}
	return nil
}

// inputsOf returns the inputs of a program, its own first.
func (o *Outputs) inputsOf(p Program) []Inputs {
	if find := o.common.Load(); find != nil {
		return []Inputs{p.Own, (*find)()}
	}
	return []Inputs{p.Own}
}

// hasInputsIn reports whether a program got inputs in the directory at the given path.
func (o *Outputs) hasInputsIn(p Program, dir string) bool {
	isInDir := func(in SiteInput) bool { return strings.HasPrefix(in.Path+"/", dir+"/") }
	return slices.ContainsFunc(o.inputsOf(p), func(in Inputs) bool {
		return slices.ContainsFunc(in.AtSite, isInDir) || (in.Local != nil && in.Local.HasFilesIn(dir))
	})
}

// findOriginal returns the file on this machine that a program has got at the given path, or "".
//
// A link from a site or a sandbox must not lead to code or a secret. A later command that names the link would send
// that file to other sites, or overwrite it.
func (o *Outputs) findOriginal(set *ResultSet, p Program, at string) string {
	accept := isPlainData
	if set.isLocal && !o.cfg.Sandboxed {
		accept = func(_, _ string) bool { return true }
	}

	for _, in := range o.inputsOf(p) {
		if in.Local == nil {
			continue
		}
		if file := in.Local.Find(at, accept); file != "" {
			return file
		}
	}
	return ""
}

// isPlainData reports whether a local file, which workers get at the given path, is neither code nor a secret.
func isPlainData(file, at string) bool {
	info, err := os.Lstat(file)
	if err != nil {
		return false
	}

	hasCodeName := codefile.IsPath(at) || codefile.IsHidden("/"+at)
	isCode := hasCodeName || (info.Mode().IsRegular() && isProgram(file))
	return !isCode && !project.IsSecret(file)
}

// isProgram reports whether a file begins like a program, or cannot be read. Its mode says little, because on some file
// systems every file is executable.
func isProgram(file string) bool {
	f, err := os.Open(file)
	if err != nil {
		return true
	}
	defer f.Close()
	head := make([]byte, codefile.HeadSize)
	n, _ := f.Read(head)
	return codefile.HasMagic(filepath.Base(file), head[:n])
}

// linkAtSite notes that the hub must make a link lead to an input at its own site. It reports false if the link's end,
// which is absolute or a path in the program's directory, is not in such an input.
func (o *Outputs) linkAtSite(set *ResultSet, p Program, name, end string) bool {
	if set.isWithheld == nil || set.isWithheld(name) {
		return false
	}

	// A directory at a site may have links and files that other sites and sandboxes do not get.
	isTrusted := set.isOfOutSite && !o.cfg.Sandboxed
	for _, inputs := range o.inputsOf(p) {
		for _, in := range inputs.AtSite {
			target := in.find(end)
			isAllowed := isTrusted || (in.IsFile && target == in.Src)
			if in.Site != o.cfg.Site.cfg.Path.Site || !wire.ValidSitePath(target) || !isAllowed {
				continue
			}
			inProgram := strings.TrimPrefix(staging.ResultName(name), p.Prefix)
			set.links = append(set.links, wire.OutLink{Index: p.Index, Path: []byte(inProgram), Target: []byte(target)})
			return true
		}
	}
	return false
}

// find returns the absolute path at the site for a path in the input, or "" for any other path. The argument may already
// be absolute.
func (in SiteInput) find(name string) string {
	top := in.Path
	if path.IsAbs(name) {
		top = in.Src
	}
	if name != top && !strings.HasPrefix(name, top+"/") {
		return ""
	}
	return in.Src + name[len(top):]
}

func isLink(root *os.Root, name string) bool {
	info, err := root.Lstat(name)
	return err == nil && info.Mode()&fs.ModeSymlink != 0 && !tree.IsBelowLink(root, name)
}

const notReturned = "is not among the results"

// warnLoose warns of a link in the output directory whose target is missing or incomplete there.
func (o *Outputs) warnLoose(name, end, problem, advice string) {
	switch n := o.loose.Add(1); {
	case n <= maxSkippedWarnings:
		text := fmt.Sprintf("%s is a link to %s, which %s",
			format.Shown(format.Shortened(name, 200)), format.Shown(format.Shortened(end, 200)), problem)
		o.cfg.Events.Emit(record.Warned{Text: hint.Add(text, advice)})
	case n == maxSkippedWarnings+1:
		o.cfg.Events.Emit(record.Warned{Text: "more links lead to files that are not among the results"})
	}
}
