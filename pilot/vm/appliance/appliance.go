// Package appliance reads the images of virtual machines: OVA archives, OVF descriptors with their files, and
// qcow2 disks. The launcher uses it to check an image, and each host to unpack it for package vm.
//
// Images are not trusted. Their names never become paths of written files, and a disk that would make QEMU open
// another file is refused.
package appliance

import (
	"archive/tar"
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

	"github.com/zorilla-grid/zorilla/gat/bytesize"
	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/pilot/image"
	"github.com/zorilla-grid/zorilla/pilot/vm"
	"github.com/zorilla-grid/zorilla/staging/disk"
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
	dir      string                       // directory of further members; empty for an archive
	open     []*os.File
}

// A diskSource names the member with the content of a disk.
type diskSource struct {
	name    string // empty for a blank disk
	gzipped bool
}

// Open reads the description of an image, whose kind it takes from the extension of file. It does not read the disks.
func Open(file string) (_ *Appliance, err error) {
	a := &Appliance{members: make(map[string]*io.SectionReader), dir: filepath.Dir(file)}
	defer func() {
		if err != nil {
			a.Close()
		}
	}()
	name := filepath.Base(file)
	content, err := a.member(name)
	if err != nil {
		return nil, err
	}
	switch extension(name) {
	case ".ova":
		if name, err = a.readArchive(content); err != nil {
			return nil, err
		}
	case ".ovf":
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
}

// readArchive replaces the members by the regular files of an OVA archive. It returns the name of the descriptor.
func (a *Appliance) readArchive(archive *io.SectionReader) (descriptor string, err error) {
	a.dir = ""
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
	if a.dir == "" {
		return nil, fmt.Errorf("%.64q in the archive: %w", name, os.ErrNotExist)
	}
	if !filepath.IsLocal(name) || filepath.Base(name) != name {
		return nil, invalidf("%.64q is not a file beside the descriptor", name)
	}
	file := filepath.Join(a.dir, name)
	info, err := os.Stat(file)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, invalidf("%.64q is not a regular file", name)
	}
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	a.open = append(a.open, f)
	a.Files = append(a.Files, file)
	a.Size += info.Size()
	a.members[name] = io.NewSectionReader(f, 0, info.Size())
	return a.member(name)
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
	return a.read(progress, func(i int, r io.Reader) error { return a.copyDisk(i, r, io.Discard) })
}

// Unpack checks the image as [Appliance.Check] does, and writes its disks and its [vm.Hardware] into dir.
func (a *Appliance) Unpack(dir string) error {
	_, err := a.read(io.Discard, func(i int, r io.Reader) error {
		name := "disk-" + strconv.Itoa(i)
		a.hardware.Disks[i].File = name
		f, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o400)
		if err != nil {
			return err
		}
		return disk.Error(errors.Join(a.copyDisk(i, r, f), f.Close()))
	})
	if err != nil {
		return err
	}
	text, err := json.Marshal(a.hardware)
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, vm.HardwareName), text, 0o400)
}

// Install unpacks the image in file into dir, for a guest on this host.
func Install(file, dir string) error {
	a, err := Open(file)
	if err != nil {
		return err
	}
	defer a.Close()
	if err := a.CheckProcessor(runtime.GOARCH); err != nil {
		return err
	}
	return a.Unpack(dir)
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
func (a *Appliance) read(progress io.Writer, useDisk func(int, io.Reader) error) (digest []byte, err error) {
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
		sum, err := a.readMember(d.name, progress, func(r io.Reader) error { return useDisk(i, r) })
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

// copyDisk decompresses disk i if necessary, records its format and capacity, and writes it to w.
func (a *Appliance) copyDisk(i int, r io.Reader, w io.Writer) (err error) {
	if a.disks[i].gzipped {
		if r, err = gzip.NewReader(r); err != nil {
			return invalidf("%v", err)
		}
	}
	head, err := io.ReadAll(io.LimitReader(r, headSize))
	if err != nil {
		return err
	}
	d := &a.hardware.Disks[i]
	if d.Format, d.Size, err = inspectDisk(head); err != nil {
		return err
	}
	if _, err := w.Write(head); err != nil {
		return err
	}
	if !a.disks[i].gzipped {
		_, err = io.Copy(w, r)
		return err
	}
	limit := d.Size + d.Size/8 // a disk's own tables are much smaller than its capacity
	n, err := io.Copy(w, io.LimitReader(r, limit+1))
	if n > limit {
		return invalidf("it decompresses to more than its capacity of %s", bytesize.Format(d.Size))
	}
	return err
}
