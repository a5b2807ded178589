package packages

import (
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pydist"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pytool"
)

// A toolLock is the lock file of Poetry or a similar tool. These files have versions and hashes but no URLs, so
// uv looks the packages up in their indexes.
type toolLock struct {
	*pytool.Lock
	run *toolRun
}

// readLock parses the tool's lock file, for the groups that the command would install.
func (r *toolRun) readLock(file string) (*pytool.Lock, error) {
	data, err := readSmall(file)
	if err != nil {
		return nil, err
	}
	var choice pytool.Choice
	if r.install != nil {
		choice = pytool.ReadChoice(r.install.Args)
	}
	lock, err := r.ReadLock(data, r.manifest, choice)
	if err != nil {
		return nil, hint.Errorf(fmt.Errorf("%s: %w", file, err), "run %s lock", r.Name)
	}
	return lock, nil
}

// lockOfTool returns the source for a tool's lock file.
func (o *Options) lockOfTool(run *toolRun, file string) (source, error) {
	lock, err := run.readLock(file)
	if err != nil {
		return nil, err
	}
	return &pythonSource{o: o, kind: standardLock, path: file, toolLock: &toolLock{lock, run}}, nil
}

// identify is [source.identify] for the parts of a source that are not in the lock file's text.
func (l *toolLock) identify(w io.Writer) {
	fmt.Fprintf(w, "%v %s\n", l.Packages, sumOf(l.run.manifest))
}

// references returns the local files and directories that the locked packages come from.
func (l *toolLock) references() (local []reference) {
	for _, p := range l.Packages {
		if p.Path != "" {
			local = append(local, reference{absolute(l.run.dir, filepath.FromSlash(p.Path)), p.Editable})
		}
	}
	return local
}

// pythonBound matches one comparison in a range of Python versions, such as ">=3.10" or "~3.11".
var pythonBound = lazyregexp.New(`(>=|<=|==|~=|!=|[<>^~]|^) *(3\.\d+)(\.[\d*]+)?`)

// supportedPython returns the Python version that is nearest to preferred, such as "3.12", within a range such
// as ">=3.10,<3.13". Of several alternatives in the range, only the last one counts.
func supportedPython(preferred, versions string) string {
	minor := minorOf(preferred)
	last := strings.TrimSpace(versions[strings.LastIndex(versions, "|")+1:])
	for _, m := range pythonBound.FindAllStringSubmatch(last, -1) {
		operator, bound, hasPatch := m[1], minorOf(m[2]), m[3] != ""
		switch {
		case operator == "", operator == "==", operator == "~", operator == "~=" && hasPatch:
			minor = bound
		case operator == "<" && (!hasPatch || m[3] == ".0"):
			minor = min(minor, bound-1)
		case operator == "<", operator == "<=":
			minor = min(minor, bound)
		case operator != "!=":
			minor = max(minor, bound)
		}
	}
	return fmt.Sprintf("3.%d", minor)
}

// packages returns the locked packages for the platform and a Python version, with the URLs of their files.
func (l *toolLock) packages(w *preparation, version string) (list []lockedPackage, err error) {
	run := l.run
	if l.Stale || !w.untrusted && run.IsStale(w.ctx, run.dir) {
		w.warn(hint.Add(fmt.Sprintf("%s has changed since %s was written; workers get the locked versions", run.Manifest, run.LockFile), "run "+run.Name+" lock"))
	}
	if l.AllGroups {
		w.warn(hint.Add(run.LockFile+" does not record groups, so workers also get the optional ones", "run "+run.Install))
	}
	selected, err := l.forPlatform(w, version)
	if err != nil {
		return nil, err
	}
	var indexes []pytool.Index
	pins := make(map[pytool.Index][]pytool.Package)
	for _, p := range selected {
		if p.Git+p.URL+p.Path != "" {
			list = append(list, l.direct(p))
			continue
		}
		if pins[p.Index] == nil {
			indexes = append(indexes, p.Index)
		}
		pins[p.Index] = append(pins[p.Index], p)
	}
	for _, index := range indexes {
		found, err := l.lookUp(w, version, index, pins[index])
		if err != nil {
			return nil, err
		}
		list = append(list, found...)
	}
	return list, nil
}

// forPlatform returns the packages whose markers match the platform.
func (l *toolLock) forPlatform(w *preparation, version string) (selected []pytool.Package, err error) {
	probe := &pylock{Version: "1.0", Creator: "zorilla"}
	for _, p := range l.Packages {
		probe.Packages = append(probe.Packages, lockedPackage{Name: p.Name, Version: p.Version, Marker: p.Marker})
	}
	matching, err := w.filterByMarkers(probe, version)
	if err != nil {
		return nil, err
	}
	for _, p := range l.Packages {
		isSame := func(m lockedPackage) bool { return m.Name == p.Name && m.Version == p.Version && m.Marker == p.Marker }
		if !slices.ContainsFunc(matching, isSame) {
			continue
		}
		i := slices.IndexFunc(selected, func(other pytool.Package) bool { return other.Name == p.Name })
		if i < 0 {
			selected = append(selected, p)
		} else if selected[i].Version != p.Version {
			return nil, hint.Errorf(fmt.Errorf("the file does not say whether %v needs %s %s or %s", w.platform, p.Name, selected[i].Version, p.Version), "run %s first", l.run.Install)
		}
	}
	return selected, nil
}

// direct converts a package that does not come from an index.
func (l *toolLock) direct(p pytool.Package) lockedPackage {
	locked := lockedPackage{Name: p.Name, Version: p.Version}
	archive := &artefact{URL: p.URL, Hashes: make(map[string]string)}
	for _, hash := range p.Hashes {
		algorithm, sum, _ := strings.Cut(hash, ":")
		archive.Hashes[algorithm] = sum
	}
	path := absolute(l.run.dir, filepath.FromSlash(p.Path))
	switch {
	case p.Git != "":
		locked.VCS = &lockedCommit{URL: p.Git, Commit: p.Commit, Subdirectory: p.Subdirectory}
	case p.URL != "":
		locked.Archive = archive
	case isDir(path):
		locked.Directory = &lockedDirectory{Path: path, Editable: p.Editable}
	default:
		archive.Path = path
		locked.Archive = archive
	}
	return locked
}

// lookUp finds the files of packages in their index. It omits the files whose hashes are not in the lock.
func (l *toolLock) lookUp(w *preparation, version string, index pytool.Index, pins []pytool.Package) ([]lockedPackage, error) {
	var lines []string
	hashes := make(map[string][]string)
	for _, p := range pins {
		lines = append(lines, p.Name+"=="+p.Version)
		hashes[pydist.Normalize(p.Name)] = p.Hashes
	}
	if index.URL != "" {
		usual := w.uv.env
		defer func() { w.uv.env = usual }()
		if err := w.useOnlyIndex(index); err != nil {
			return nil, err
		}
	}
	w.report("looking up the locked versions in the package index")
	list, err := w.compileList(version, lines, "--no-deps", "--no-sources")
	if err != nil {
		return nil, err
	}
	for i := range list {
		p := &list[i]
		locked := hashes[p.Name]
		isUnlocked := func(a artefact) bool {
			return len(locked) > 0 && !slices.Contains(locked, "sha256:"+a.Hashes["sha256"])
		}
		p.Wheels = slices.DeleteFunc(p.Wheels, isUnlocked)
		if p.Sdist != nil && isUnlocked(*p.Sdist) {
			p.Sdist = nil
		}
		if len(p.Wheels) == 0 && p.Sdist == nil {
			return nil, hint.Errorf(fmt.Errorf("no file of %s %s in the index has a locked hash", p.Name, p.Version), "if you trust the index, run %s lock", l.run.Name)
		}
	}
	return list, nil
}

// useOnlyIndex makes uv use one index, with the user's login for it. The login is passed in uv's environment,
// because other users can read its arguments.
func (w *preparation) useOnlyIndex(index pytool.Index) error {
	u, err := url.Parse(os.Expand(index.URL, w.getenv))
	if err != nil {
		return fmt.Errorf("the index %s has an invalid URL", index.Name) // the error of Parse may contain a password
	}
	user, password := index.Login()
	if w.untrusted && user+password != "" { // the project chooses both the name and the URL of the index
		return hint.Errorf(fmt.Errorf("the index %s does not get your login in a sandbox", index.Name), trustHint)
	}
	if u.User != nil {
		user = u.User.Username()
		password, _ = u.User.Password()
		u.User = nil
	}
	w.uv.env = slices.DeleteFunc(slices.Clone(w.uv.env), func(variable string) bool {
		name, _, _ := strings.Cut(variable, "=")
		return name == "UV_INDEX" || name == "UV_INDEX_URL" || name == "UV_EXTRA_INDEX_URL"
	})
	w.uv.env = append(w.uv.env, "UV_DEFAULT_INDEX=locked="+u.String())
	if user+password != "" {
		w.uv.env = append(w.uv.env, "UV_INDEX_LOCKED_USERNAME="+user, "UV_INDEX_LOCKED_PASSWORD="+password)
		w.logins.add(u.String(), basic(user, password))
	}
	return nil
}
