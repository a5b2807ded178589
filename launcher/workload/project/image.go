package project

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/format"
)

// Image describes a job whose workers run in an image. Absolute paths outside the project then belong to the
// image. They are neither sent nor rewritten.
type Image struct {
	// Script is the path of a job script, as typed. That file is sent from any directory.
	Script string
	// Path is the absolute path of the image, if it is a file or directory.
	Path string
}

// maxLeftToImage limits the result of [Args.LeftToImage].
const maxLeftToImage = 3

// LeftToImage returns the first few arguments that belong to the image, although they also name files of the user
// on this machine.
func (a *Args) LeftToImage() []string { return a.leftToImage }

// inImage reports whether an argument is a path that belongs to the job's image or to a bind.
func (a *Args) inImage(word string) bool {
	if a.image != nil && word == a.image.Script {
		return false
	}
	if a.isBound(word) {
		return true
	}
	if a.image == nil {
		return false
	}

	if strings.HasPrefix(word, "~/") && !a.existsLocally(word) { // the image has its own home directory
		return true
	}
	if !strings.HasPrefix(word, "/") || inProject(a.loc.Root, word) {
		return false
	}

	if ofUser(word) && len(a.leftToImage) < maxLeftToImage && !slices.Contains(a.leftToImage, word) {
		a.leftToImage = append(a.leftToImage, word)
	}
	return true
}

// ofUser reports whether an absolute path probably means a file of the user on this machine. That includes a new
// file in a directory of the user.
func ofUser(file string) bool {
	file = Real(filepath.Clean(file))
	dir := filepath.Dir(file)
	switch {
	case isShared(file) || in("/var/lib", file):
		return false
	case exists(file):
		return true
	}
	return exists(dir) && (!isShared(dir) || dir == Real(home()))
}

// inProject reports whether an absolute path is inside the project with the given root. The root of the file
// system is not a project.
func inProject(root, file string) bool {
	real, _ := located(file) // cannot fail: file is absolute
	return root != filepath.Dir(root) && (in(root, filepath.Clean(file)) || in(root, real))
}

// Contains reports whether an absolute path is inside the project of a command. See [Options] for workDir and dir.
func Contains(workDir, dir, file string) bool {
	start, err := filepath.Abs(cmp.Or(format.PathIn(workDir, dir), workDir))
	if err != nil {
		return false
	}
	if format.IsSitePath(file) {
		return false
	}
	start = Real(start)
	root := rootOf(start)
	return inProject(start, file) || (!isShared(root) && inProject(root, file))
}
