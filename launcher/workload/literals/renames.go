package literals

import (
	"path"
	"slices"
	"strings"
)

// renameFunctions make the system call rename. Those that fall back to a copy, such as shutil.move, are not listed.
var renameFunctions = strings.Fields("os.rename os.renames os.replace fs.rename promises.rename renamesync file.rename")

// noteRename sets [Paths].MayRenameDir if a call renames a path that may be an existing directory. The name is in lower case.
func (t *trace) noteRename(name string, c call) {
	isFunction := slices.Contains(renameFunctions, name) || slices.Contains(renameFunctions, c.qualifier+"."+name)
	// The receiver is the first argument. Data frames have a method rename too, and strings a method replace.
	isMethodOfPath := c.receiver.texts != nil && len(c.args) == 2
	isMethod := isMethodOfPath && (name == "rename" || name == "replace")
	if !isFunction && !isMethod {
		return
	}

	sources := c.at(0, "src", "from").element().texts
	if len(sources) == 0 || slices.ContainsFunc(sources, t.mayBeExistingDir) {
		t.found.MayRenameDir = true
	}
}

// noteMove is like [trace.noteRename] for a source of mv. That command copies a directory which it cannot rename, and then
// fails only for some, such as one with a read-only part. A computed source therefore does not count.
func (t *trace) noteMove(source value) {
	if source.isExact() && t.modeOf(t.localPath(source.single())).IsDir() {
		t.found.MayRenameDir = true
	}
}

// mayBeExistingDir reports whether a path may lead to a directory that exists before the program starts. A computed path
// with an extension, such as NAME.tmp, counts as a file.
func (t *trace) mayBeExistingDir(text string) bool {
	file := t.localPath(text)
	if file != "" && !strings.ContainsAny(text, computedMarks+"*?[") {
		return t.modeOf(file).IsDir()
	}
	return path.Ext(text) == ""
}
