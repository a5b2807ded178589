package project

import (
	"bytes"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
)

// jars is [Args.path] for an entry DIR/* of a class path, which means the jars in that directory.
func (a *Args) jars(entry string) (to string, ok bool) {
	pattern, portable := a.absolute(entry)
	child, direct := a.files.route(pattern)
	dir := filepath.Dir(child)
	if !in(a.loc.Root, dir) && isSystem(Real(dir)) {
		return "", false
	}

	for _, jar := range command.JarsIn(dir) {
		ok = a.sendListed(jar, direct && portable) || ok
	}
	if !ok || (direct && portable) {
		return entry, ok
	}
	return a.mark(a.files.at(child)), true
}

// sendJavaFiles sends the files that a selected file needs, if that is a jar or the start script of a Java application.
func (s *Selection) sendJavaFiles(file string) {
	if s.examined[file] {
		return
	}
	if target := s.linkedScript(file); target != "" {
		file = target
	}
	mayNeedJars := command.IsJarName(file) || filepath.Base(filepath.Dir(file)) == "bin"
	if !mayNeedJars {
		return
	}
	s.examined[file] = true
	if !isRegular(file) || s.local.untrusted.Leaves(file) {
		return
	}

	// The user has typed at most the file's own name, so the other files must not be secrets.
	defer func(typed bool) { s.typed = typed }(s.typed)
	s.typed = false

	if !command.IsJarName(file) {
		s.sendApplication(file)
		return
	}
	for _, entry := range runtimes.ClassPath(file) {
		s.sendManifestEntry(file, entry)
	}
}

// linkedScript returns the target of a link in the project that leads to a file in a directory bin, and "" for any other
// file. A start script resolves such a link to find its application.
func (s *Selection) linkedScript(file string) string {
	if _, err := os.Readlink(file); err != nil || !in(s.loc.Root, file) {
		return ""
	}
	if target := Real(file); filepath.Base(filepath.Dir(target)) == "bin" {
		return target
	}
	return ""
}

// sendApplication sends the directory APP of a start script APP/bin/NAME, without its secrets. If APP may hold unrelated
// files, only the jars in APP/lib are sent. That applies to a home, hidden or system directory, and to one that contains
// the project.
func (s *Selection) sendApplication(script string) {
	jars := command.ApplicationJars(script)
	if jars == nil {
		return
	}

	dir := filepath.Dir(filepath.Dir(script))
	isHidden := strings.HasPrefix(filepath.Base(dir), ".") || s.local.isRestricted(dir)
	if isHidden || isShared(Real(dir)) || in(Real(dir), s.loc.Root) {
		if command.StartsJava(script) {
			for _, jar := range jars {
				s.sendJar(jar)
			}
		}
		return
	}

	if !s.admit(dir, linked) {
		return
	}
	at := s.at(dir)
	s.common[at] = true
	if in(s.loc.Root, dir) {
		s.name(at)
		s.unfiltered = append(s.unfiltered, at)
	} else {
		s.addPlace(dir, linked)
	}
}

// SendApplication sends a start script in the project that another script runs, with its application.
func (s *Selection) SendApplication(script string) { s.send(script, named) }

// SendBuiltJars makes the project send the jars and classes that its build has made, although git ignores them.
func (s *Selection) SendBuiltJars() { s.withJars = true }

// buildDirs are the names of the directories in which Java's build tools put jars and classes.
var buildDirs = []string{"target", "build", "dist", "out", "bin", "classes", "lib", "libs"}

// forceBuilt selects the jars and the class directories at or below an entry that git ignores. The rules of
// .zorillaignore still apply.
func (w *walker) forceBuilt(top string, d fs.DirEntry, r *rules) {
	if d.IsDir() && !slices.Contains(buildDirs, d.Name()) {
		return
	}

	examined := 0
	filepath.WalkDir(top, func(file string, d fs.DirEntry, err error) error { //nolint:errcheck // unreadable files are not sent
		examined++
		if examined > maxExamined {
			return fs.SkipAll
		}
		at := slashed(w.loc.Root, file)
		if err != nil || r.excluded(at, d.IsDir()) {
			return skipEntry(d)
		}

		holdsClasses := d.IsDir() && (d.Name() == "classes" || d.Name() == "resources")
		if holdsClasses || isLoadable(d) {
			w.files.force(at)
			return skipEntry(d)
		}
		return nil
	})
}

// isLoadable reports whether an entry is a jar or a class that a program may load.
func isLoadable(d fs.DirEntry) bool {
	isCode := command.IsJarName(d.Name()) || filepath.Ext(d.Name()) == ".class"
	isForReaders := strings.HasSuffix(d.Name(), "-sources.jar") || strings.HasSuffix(d.Name(), "-javadoc.jar")
	return d.Type().IsRegular() && isCode && !isForReaders
}

// sendJar sends a jar that a file names, unless it is a link to another kind of file.
func (s *Selection) sendJar(jar string) {
	if !isJar(jar) {
		s.leaveOut(jar, true)
		return
	}
	jar, _ = s.route(jar)
	s.send(jar, named)
}

// sendManifestEntry sends an entry of a jar's Class-Path, if it is a jar or a directory of classes. The manifest is not
// rewritten, so the entry must lead to the same file on a worker.
func (s *Selection) sendManifestEntry(jar, entry string) {
	name, err := url.PathUnescape(strings.TrimPrefix(entry, "file:"))
	if err != nil {
		return
	}

	// Java starts at the target of a link. Outside the project, workers get that target in place of the link.
	local := jar
	sent := jar
	if _, err := os.Readlink(jar); err == nil {
		local = Real(jar)
	}
	if in(s.loc.Root, jar) {
		sent = local
	}

	file := filepath.Clean(relativeTo(filepath.Dir(local), filepath.FromSlash(name)))
	isReachable := !path.IsAbs(name) && path.Join(".", s.at(file)) == path.Join(parent(s.at(sent)), name)
	switch {
	case !exists(file), path.IsAbs(name) && isSystem(file): // Java ignores a missing entry, and each host has its own system files
	case !isReachable && (command.IsJarName(file) || s.local.isClassDir(file)):
		text := fmt.Sprintf("the manifest of %s names %q, which is not at that path on a worker", Shown(s.loc.workDir, jar), entry)
		s.warn(hint.Add(text, "write the class path in the command: java -cp JAR:JAR CLASS"))
	case command.IsJarName(file):
		s.sendJar(file)
	case isReachable && s.local.isClassDir(file):
		file, _ = s.route(file)
		s.send(file, listed)
	case isReachable && !isShared(file) && file != filepath.Dir(local):
		s.leaveOut(file, true)
	}
}

// maxClassSize is the size in bytes of the largest class file that [inspector.isClassDir] reads.
const maxClassSize = 1 << 20

// isClassDir reports whether dir is the top of a tree of compiled classes. Each class file contains its own path below
// that top, so a directory further up does not qualify.
func (i *inspector) isClassDir(dir string) (found bool) {
	dir = Real(dir)
	if in(dir, i.loc.Root) || isShared(dir) || i.isRestricted(dir) {
		return false
	}

	examined := 0
	filepath.WalkDir(dir, func(file string, d fs.DirEntry, err error) error { //nolint:errcheck // unreadable files are not classes
		examined++
		if err != nil || found || examined > maxExamined {
			return fs.SkipAll
		}
		name, isClass := strings.CutSuffix(slashed(dir, file), ".class")
		if info, err := d.Info(); err == nil && isClass && info.Mode().IsRegular() && info.Size() <= maxClassSize {
			data, _ := os.ReadFile(file)
			found = bytes.Contains(data, []byte(name))
		}
		return nil
	})
	return found
}

// javaBuildFiles lists the build files of Maven, sbt, Leiningen and Gradle, by the directory that the tool fills.
var javaBuildFiles = map[string][]string{
	"target": {"pom.xml", "build.sbt", "project.clj"},
	"build":  {"build.gradle", "build.gradle.kts"},
}

// isOfJavaBuild reports whether an entry is below the output directory of a Java build tool. Most files there are
// intermediate, and those that Java loads are found through the command.
func (w *walker) isOfJavaBuild(at string) bool {
	for dir := parent(at); dir != ""; dir = parent(dir) {
		isBeside := func(name string) bool { return w.files.local.hasEntry(w.loc.localPath(parent(dir)), name) }
		if slices.ContainsFunc(javaBuildFiles[path.Base(dir)], isBeside) {
			return true
		}
	}
	return false
}
