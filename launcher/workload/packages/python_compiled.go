package packages

import (
	"archive/zip"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pydist"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes/native"
)

// withNewestLibc returns the platform with a version of glibc that is new enough for any wheel.
func (p platform) withNewestLibc() platform {
	if p.family == "manylinux" {
		p.minor = math.MaxInt16
	}
	return p
}

// isLocalBuild reports whether the tag or name of a wheel is that of a build for only the machine that built it.
func isLocalBuild(tag string) bool { return strings.Contains(tag, "-linux_") }

// isLikeThisMachine reports whether the platform has the operating system and processor of this machine.
func (p platform) isLikeThisMachine() bool {
	here, err := parsePlatform(LocalPlatform())
	return err == nil && here.family == p.family && here.machine == p.machine
}

// checkCompiled returns an error if a wheel from this machine, given by its file name, is for another system or
// version of Python. If the wheel only needs a newer glibc, it marks the set as unfit.
func (s *wheelSet) checkCompiled(wheel string) error {
	parts := strings.Split(wheel, "-")
	name := pydist.Normalize(parts[0]) + " " + parts[1]
	if fit(wheel, s.platform.withNewestLibc(), minorOf(s.version)) == 0 || isLocalBuild(wheel) && !s.platform.isLikeThisMachine() {
		return hint.Errorf(fmt.Errorf("%s is compiled for this machine, and no wheel of it was found for Python %s on %v", name, s.version, s.platform),
			"use sites of this machine's platform, or list the other packages in a file and add --packages requirements.txt")
	}
	oldest := 0
	for tag := range strings.SplitSeq(strings.TrimSuffix(parts[len(parts)-1], ".whl"), ".") {
		made, err := parsePlatform(tag)
		if err == nil && made.family == "manylinux" && (oldest == 0 || made.minor < oldest) {
			oldest = made.minor
		}
	}
	s.needGlibc(name, oldest)
	return nil
}

// needGlibc marks the set as unfit if the platform is older than glibc 2.minor, which the named code needs.
func (w *preparation) needGlibc(name string, minor int) {
	if w.platform.family == "manylinux" && minor > w.platform.minor {
		w.set.Unfit = fmt.Sprintf("%s is compiled for glibc 2.%d, but the host has 2.%d", name, minor, w.platform.minor)
	}
}

// checkExtensions checks the compiled modules among files, which were built on this machine and are sent with the
// directory dir. It marks the set as unfit if they need a newer glibc, and warns about their shared libraries. The
// name is that of their package.
func (w *preparation) checkExtensions(name string, files []string, dir string) {
	extensions := readExtensions(files)
	for _, f := range extensions {
		w.needGlibc(name, native.Glibc(&f.Binary))
	}
	if text := w.opts.librariesWarning(name, extensions, dir); text != "" {
		w.warn(text)
	}
}

// checkWheel calls [preparation.checkExtensions] for a wheel in the cache.
func (s *wheelSet) checkWheel(a artefact) error {
	z, err := zip.OpenReader(s.cache.fileOf(a))
	if err != nil {
		return err
	}
	defer z.Close()
	dir, err := os.MkdirTemp(s.work, "wheel-")
	if err != nil {
		return err
	}
	defer removeDir(dir)
	if err := os.CopyFS(dir, z); err != nil {
		return err
	}
	var files []string
	for _, f := range z.File {
		files = append(files, filepath.Join(dir, filepath.FromSlash(f.Name)))
	}
	name, _, _ := strings.Cut(a.fileName(), "-")
	s.checkExtensions(pydist.Normalize(name), files, dir)
	return nil
}

// readExtensions returns the ELF files among the compiled modules of Python and Node.js in files.
func readExtensions(files []string) (extensions []*native.File) {
	for _, file := range files {
		if !pydist.IsCompiled(file) && !isAddon(file) {
			continue
		}
		if f, err := native.Read(project.Real(file)); err == nil {
			extensions = append(extensions, f)
		}
	}
	return extensions
}

// librariesWarning returns a warning if compiled modules use shared libraries of this machine that are not sent,
// and "" otherwise. The modules are sent with the directory dir, and name is that of their package.
func (o *Options) librariesWarning(name string, extensions []*native.File, dir string) string {
	if len(extensions) == 0 {
		return ""
	}
	// Workers have dir at another path, so they find its libraries only relative to a module.
	searchesNearby := slices.ContainsFunc(extensions, func(f *native.File) bool {
		return strings.Contains(strings.Join(slices.Concat(f.RPath, f.RunPath), ":"), "ORIGIN")
	})
	var unsent []string
	for _, f := range native.NewLoader(o.Dir, o.Getenv("LD_LIBRARY_PATH")).Resolve(extensions).Libraries {
		switch {
		case searchesNearby && native.Contains(dir, f.Path):
		case o.hasCondaProject() && isDir(filepath.Join(f.Path, "..", "..", "conda-meta")):
		case !f.Own && slices.Contains(native.CommonLibraries, f.Name):
		default:
			unsent = append(unsent, f.Name)
		}
	}
	if len(unsent) == 0 {
		return ""
	}
	text := fmt.Sprintf("%s was compiled on this machine, and needs shared libraries that are not sent: %s; other machines use their own, if they have them", name, someOf(unsent))
	return hint.Add(text, "link them statically, or add them to a wheel with auditwheel repair; or "+setupHint)
}

// warnAboutOwnExtensions warns about the shared libraries of the compiled modules that the command's Python
// scripts import from the project.
func (o *Options) warnAboutOwnExtensions() {
	if !o.hasOtherMachines() || !o.usesPython() {
		return
	}
	_, files := o.importedModules()
	for _, f := range readExtensions(files) {
		if text := o.librariesWarning(filepath.Base(f.Path), []*native.File{f}, o.Root); text != "" {
			o.Warn(text)
		}
	}
}
