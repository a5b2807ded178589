// Package appliance reads the images of virtual machines: OVA archives, OVF descriptors with their files, and
// qcow2 disks. The launcher uses it to check an image, and each host to unpack it for package vm.
//
// Images are not trusted. Their names never become paths of written files, and a disk that would make QEMU open
// another file is refused.
package appliance

import (
	"archive/tar"
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/pilot/image"
	"github.com/zorilla-grid/zorilla/pilot/vm"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/unpack"
)

const (
	maxMembers  = 1024    // files in an archive
	maxTextSize = 8 << 20 // bytes of a descriptor or a manifest
)

// ErrInvalid is wrapped by the errors for an image that is malformed, or that uses a feature which is refused.
var ErrInvalid = errors.New("invalid image")

func invalidf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}

// An Appliance is an open image.
type Appliance struct {
	// Processor is "amd64" or "arm64". It is empty if the image does not say.
	Processor string
	// Files lists the paths of the files that make up the image. The first is the argument of [Open]. All are in
	// one directory.
	Files []string
	// Size is the total size of the Files, in bytes.
	Size int64
	// Unverified is set for an OVA or OVF appliance that has no manifest.
	Unverified bool

	hardware vm.Hardware
	disks    []diskSource // same indexes as hardware.Disks
	others   []string     // names of the descriptor, and of the other files in the manifest that are not disks
	manifest map[string]checksum
	members  map[string]*io.SectionReader // the files of an archive, or the files that have been opened
	dir      *os.Root                     // directory of further members; nil unless the image is an OVF descriptor
	open     []*os.File
}

// A diskSource names the member with the content of a disk.
type diskSource struct {
	name    string // empty for a blank disk
	gzipped bool
}

// Open reads the description of an image, whose kind it takes from the extension of file. It does not read the disks.
func Open(file string) (_ *Appliance, err error) {
	a := &Appliance{members: make(map[string]*io.SectionReader)}
	defer func() {
		if err != nil {
			a.Close()
		}
	}()

	name := filepath.Base(file)
	f, err := disk.OpenRegular(file) //nolint:forbidigo // the user has named this file, which may be a link
	if err != nil {
		return nil, err
	}
	if err := a.addFile(file, f); err != nil {
		return nil, err
	}

	switch extension(name) {
	case ".ova":
		if name, err = a.readArchive(a.members[name]); err != nil {
			return nil, err
		}
	case ".ovf":
		if a.dir, err = os.OpenRoot(filepath.Dir(file)); err != nil { //nolint:forbidigo // the user has named this directory
			return nil, err
		}
	default:
		a.hardware.Disks = []vm.Disk{{Controller: vm.Virtio}}
		a.disks = []diskSource{{name: name}}
		return a, nil
	}

	text, err := a.readText(name)
	if err != nil {
		return nil, err
	}
	if err := a.readDescriptor(text); err != nil {
		return nil, err
	}
	return a, a.readManifest(name)
}

func extension(name string) string { return strings.ToLower(path.Ext(name)) }

// Close closes the files of the image.
func (a *Appliance) Close() {
	for _, f := range a.open {
		f.Close()
	}
	if a.dir != nil {
		a.dir.Close()
	}
}

// readArchive replaces the members by the regular files of an OVA archive. It returns the name of the descriptor.
func (a *Appliance) readArchive(archive *io.SectionReader) (descriptor string, err error) {
	clear(a.members)
	r := tar.NewReader(archive)
	for range maxMembers {
		h, err := r.Next()
		switch {
		case errors.Is(err, io.EOF) && descriptor != "":
			return descriptor, nil
		case errors.Is(err, io.EOF):
			return "", invalidf("the archive has no .ovf file")
		case err != nil:
			return "", invalidf("not a complete tar archive: %v", err)
		case h.Typeflag != tar.TypeReg:
			continue
		}

		name := path.Clean(h.Name)
		if a.members[name] != nil {
			return "", invalidf("the archive has two files named %.64q", name)
		}
		offset, _ := archive.Seek(0, io.SeekCurrent) // cannot fail
		a.members[name] = io.NewSectionReader(archive, offset, h.Size)
		if extension(name) == ".ovf" {
			descriptor = cmp.Or(descriptor, name)
		}
	}
	return "", invalidf("the archive has more than %d files", maxMembers)
}

// member returns a new reader of a file of the image. If there is no such file, the error wraps [os.ErrNotExist].
func (a *Appliance) member(name string) (*io.SectionReader, error) {
	if r := a.members[name]; r != nil {
		return io.NewSectionReader(r, 0, r.Size()), nil
	}
	if a.dir == nil {
		return nil, fmt.Errorf("%.64q in the archive: %w", name, os.ErrNotExist)
	}
	if !filepath.IsLocal(name) || filepath.Base(name) != name {
		return nil, invalidf("%.64q is not a file beside the descriptor", name)
	}

	// No link is followed, not even within the directory, which may also contain the user's own files.
	info, err := a.dir.Lstat(name)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, hint.Errorf(invalidf("%.64q is not a regular file", name), "if it is a link that you trust, replace it by a hard link or a copy")
	}
	f, err := disk.FS{Dir: a.dir}.OpenRegular(name)
	if err != nil {
		return nil, err
	}
	if err := a.addFile(filepath.Join(a.dir.Name(), name), f); err != nil {
		return nil, err
	}
	return a.member(name)
}

// addFile makes f, which is open at the path file, a member of the image.
func (a *Appliance) addFile(file string, f *os.File) error {
	a.open = append(a.open, f)
	info, err := f.Stat()
	if err != nil {
		return err
	}
	a.Files = append(a.Files, file)
	a.Size += info.Size()
	a.members[filepath.Base(file)] = io.NewSectionReader(f, 0, info.Size())
	return nil
}

func (a *Appliance) readText(name string) ([]byte, error) {
	r, err := a.member(name)
	if err != nil {
		return nil, err
	}
	if r.Size() > maxTextSize {
		return nil, invalidf("%.64q is larger than %s", name, bytesize.Format(maxTextSize))
	}
	return io.ReadAll(r)
}

// Check reads the whole image, and compares its files with the manifest. It also writes the bytes that it reads to
// progress, and stops if that fails. It returns the SHA-256 of a single disk. For an appliance it returns the
// SHA-256 of the digests of its files.
func (a *Appliance) Check(progress io.Writer) (digest []byte, err error) {
	return a.read(unpack.NewBudget("", a.Size, 0), progress, func(_ int, content io.Reader) error {
		_, err := io.Copy(io.Discard, content)
		return err
	})
}

// Unpack checks the image as [Appliance.Check] does, and writes its disks and its [vm.Hardware] into dir. It stops when
// fewer than minFree bytes are free on the disk.
func (a *Appliance) Unpack(dir string, minFree int64) error {
	root, err := disk.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()

	budget := unpack.NewBudget(dir, a.Size, minFree)
	_, err = a.read(budget, io.Discard, func(i int, content io.Reader) error {
		name := "disk-" + strconv.Itoa(i)
		a.hardware.Disks[i].File = name
		f, err := root.OpenFile(name, disk.CreateFlags, 0o400)
		if err != nil {
			return err
		}
		_, err = budget.Copy(f, content)
		return disk.Error(errors.Join(err, f.Close()))
	})
	if err != nil {
		return err
	}
	text, err := json.Marshal(a.hardware)
	if err != nil {
		return err
	}
	return disk.ReplaceFile(root, vm.HardwareName, text, 0o400)
}

// Install unpacks the image in file into dir, for a VM on this host.
func Install(file, dir string, minFree int64) error {
	a, err := Open(file)
	if err != nil {
		return err
	}
	defer a.Close()
	if err := a.CheckProcessor(runtime.GOARCH); err != nil {
		return err
	}
	return a.Unpack(dir, minFree)
}

// CheckProcessor returns an error if the image cannot run on a host with the processor arch, a value of GOARCH. If the
// image is for another processor, the error is an [*image.PlatformError].
func (a *Appliance) CheckProcessor(arch string) error {
	switch {
	case arch != "amd64" && arch != "arm64":
		return fmt.Errorf("virtual machines need a host with an amd64 or arm64 processor, but the host has %s", arch)
	case a.Processor != "" && a.Processor != arch:
		return &image.PlatformError{Want: "linux/" + arch, Have: []string{"linux/" + a.Processor}, Machine: true}
	}
	return nil
}

// read implements [Appliance.Check]. It calls useDisk with the index and the content of each disk that is not blank.
// All disks count against budget, also if several have the same file.
func (a *Appliance) read(budget *unpack.Budget, progress io.Writer, useDisk func(int, io.Reader) error) (digest []byte, err error) {
	var sums []byte

	for _, name := range a.others {
		sum, err := a.readMember(name, progress, func(io.Reader) error { return nil })
		if err != nil {
			return nil, err
		}
		sums = append(sums, sum...)
	}

	for i, d := range a.disks {
		if d.name == "" {
			continue
		}
		sum, err := a.readMember(d.name, progress, func(r io.Reader) error {
			content, err := a.openDisk(i, r)
			if err != nil {
				return err
			}
			return useDisk(i, budget.Reader(content))
		})
		if err != nil {
			return nil, err
		}
		sums = append(sums, sum...)
	}

	if len(sums) == sha256.Size {
		return sums, nil
	}
	all := sha256.Sum256(sums)
	return all[:], nil
}

// readMember calls use with the content of a file, and reads the rest of the file itself. It returns the file's
// SHA-256. A difference from the manifest takes precedence over an error of use, which it may have caused.
func (a *Appliance) readMember(name string, progress io.Writer, use func(io.Reader) error) ([]byte, error) {
	content, err := a.member(name)
	if err != nil {
		return nil, err
	}

	sum := sha256.New()
	all := io.MultiWriter(sum, progress)
	want, listed := a.manifest[name]
	actual := sum
	if listed && len(want) != sha256.Size {
		actual = want.newHash()
		all = io.MultiWriter(all, actual)
	}

	r := io.TeeReader(content, all)
	useErr := use(r)
	if _, err := io.Copy(io.Discard, r); err != nil {
		return nil, err
	}

	if listed && string(actual.Sum(nil)) != string(want) {
		return nil, hint.Errorf(fmt.Errorf("%.64q %w", name, ErrChecksum), "download or export the appliance again")
	}
	if useErr != nil {
		return nil, fmt.Errorf("disk %.64q: %w", name, useErr)
	}
	return sum.Sum(nil), nil
}

// openDisk records the format and capacity of disk i, whose file is r. It returns the uncompressed file.
//
// The clusters of a qcow2 disk and the grains of a VMDK stay compressed. QEMU expands them in memory as the VM
// reads them.
func (a *Appliance) openDisk(i int, r io.Reader) (_ io.Reader, err error) {
	if a.disks[i].gzipped {
		if r, err = gzip.NewReader(r); err != nil {
			return nil, invalidf("%v", err)
		}
	}
	head, err := io.ReadAll(io.LimitReader(r, headSize))
	if err != nil {
		return nil, err
	}
	d := &a.hardware.Disks[i]
	if d.Format, d.Size, err = inspectDisk(head); err != nil {
		return nil, err
	}
	return io.MultiReader(bytes.NewReader(head), r), nil
}
