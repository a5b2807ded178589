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

// maxLeftToImage limits the result of [Project.LeftToImage].
const maxLeftToImage = 3

// LeftToImage returns the first few arguments that belong to the image, although they also name files of the user
// on this machine.
func (p *Project) LeftToImage() []string { return p.leftToImage }

// inImage reports whether an argument is a path that belongs to the job's image or to a bind.
func (p *Project) inImage(word string) bool {
	if word == p.image.Script {
		return false
	}
	if p.isBound(word) {
		return true
	}
	if !p.hasImage {
		return false
	}
	if strings.HasPrefix(word, "~/") && !p.existsLocally(word) { // the image has its own home directory
		return true
	}
	if !strings.HasPrefix(word, "/") || inProject(p.Root, word) {
		return false
	}
	if ofUser(word) && len(p.leftToImage) < maxLeftToImage && !slices.Contains(p.leftToImage, word) {
		p.leftToImage = append(p.leftToImage, word)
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
	start = Real(start)
	root := rootOf(start)
	return inProject(start, file) || !isShared(root) && inProject(root, file)
}
