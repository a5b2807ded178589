package appliance_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha1"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/pilot/vm"
	"github.com/zorilla-grid/zorilla/pilot/vm/appliance"
	limits "github.com/zorilla-grid/zorilla/staging/unpack"
)

type file struct{ name, content string }

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// descriptor returns an export of VirtualBox, with pairs of texts replaced.
func descriptor(replace ...string) file {
	return file{"box.ovf", strings.NewReplacer(replace...).Replace(string(must(os.ReadFile("testdata/virtualbox.ovf"))))}
}

func vmdk(sectors uint64, text string) file {
	head := make([]byte, 512)
	copy(head, "KDMV\x03")
	binary.LittleEndian.PutUint64(head[12:], sectors)
	return file{"box-disk001.vmdk", string(head) + `createType="streamOptimized"` + text}
}

// qcow2 returns a disk of 1 MiB in which the given bytes of the header are 4.
func qcow2(offsets ...int) file {
	head := make([]byte, 512)
	copy(head, "QFI\xfb\x00\x00\x00\x03")
	binary.BigEndian.PutUint64(head[24:], 1<<20)
	for _, i := range offsets {
		head[i] = 4
	}
	return file{"disk.qcow2", string(head)}
}

func manifest(files ...file) file {
	m := file{name: "box.mf"}
	for i, f := range files {
		if i == 0 {
			m.content += fmt.Sprintf("SHA256(%s)= %x\n", f.name, sha256.Sum256([]byte(f.content)))
		} else {
			m.content += fmt.Sprintf("SHA1 (%s) = %x\r\n", f.name, sha1.Sum([]byte(f.content)))
		}
	}
	return m
}

func ova(files ...file) file {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, f := range files {
		w.WriteHeader(&tar.Header{Name: f.name, Size: int64(len(f.content))})
		io.WriteString(w, f.content)
	}
	w.Close()
	return file{"box.ova", b.String()}
}

func gzipped(f file) file {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	io.WriteString(w, f.content)
	w.Close()
	return file{f.name, b.String()}
}

// unpack writes files into a directory, and unpacks the first.
func unpack(t *testing.T, files ...file) (a *appliance.Appliance, dir string, err error) {
	from := t.TempDir()
	dir = t.TempDir()
	for _, f := range files {
		if err := os.WriteFile(filepath.Join(from, f.name), []byte(f.content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	a, err = appliance.Open(filepath.Join(from, files[0].name))
	if err != nil {
		return nil, "", err
	}
	defer a.Close()
	if _, err := a.Check(io.Discard); err != nil {
		return nil, "", err
	}
	return a, dir, a.Unpack(dir, 0)
}

var compressed = []string{`ovf:id="file1"`, `ovf:id="file1" ovf:compression="gzip"`}

func TestUnpack(t *testing.T) {
	ovf := descriptor()
	disk := vmdk(2048, "")
	want := &vm.Hardware{
		Disks: []vm.Disk{
			{File: "disk-0", Format: "vmdk", Size: 1 << 20, Controller: vm.SATA},
			{Size: 2 << 30, Controller: vm.IDE},
		},
		EFI:    true,
		Memory: 1536 << 20,
	}
	for name, files := range map[string][]file{
		"ova":              {ova(ovf, disk, manifest(ovf, disk))},
		"ovf":              {ovf, disk, manifest(ovf, disk)},
		"without manifest": {ova(ovf, disk, file{"../../escape", "ignored"})},
		"gzip":             {ova(descriptor(compressed...), gzipped(disk), manifest(descriptor(compressed...), gzipped(disk)))},
	} {
		a, dir, err := unpack(t, files...)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if diff := cmp.Diff(want, must(vm.ReadHardware(dir))); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
		if string(must(os.ReadFile(filepath.Join(dir, "disk-0")))) != disk.content {
			t.Errorf("%s: the disk differs", name)
		}
		if a.Processor != "amd64" || a.Unverified != (name == "without manifest") || len(a.Files) != len(files) {
			t.Errorf("%s: processor %q, unverified %v, files %q", name, a.Processor, a.Unverified, a.Files)
		}
	}
}

func TestRefusals(t *testing.T) {
	ovf := descriptor()
	disk := vmdk(2048, "")
	whole := ova(ovf, disk)
	for name, c := range map[string]struct {
		image file
		want  error
	}{
		"changed disk":         {ova(ovf, vmdk(2048, "x"), manifest(ovf, disk)), appliance.ErrChecksum},
		"changed descriptor":   {ova(descriptor("1536", "1024"), disk, manifest(ovf, disk)), appliance.ErrChecksum},
		"disk not in manifest": {ova(ovf, disk, manifest(ovf)), appliance.ErrInvalid},
		"malformed manifest":   {ova(ovf, disk, file{"other.mf", "MD5(box.ovf)= 00"}), appliance.ErrInvalid},
		"missing disk":         {ova(ovf), os.ErrNotExist},
		"repeated name":        {ova(ovf, disk, disk), appliance.ErrInvalid},
		"truncated":            {file{whole.name, whole.content[:len(whole.content)-1700]}, appliance.ErrInvalid},
		"disk elsewhere":       {descriptor(disk.name, "../"+disk.name), appliance.ErrInvalid},
		"disk at a URL":        {descriptor(disk.name, "http://example.org/disk"), appliance.ErrInvalid},
		"windows":              {ova(descriptor("Debian_64", "Windows11_64"), disk), appliance.ErrInvalid},
		"huge":                 {ova(ovf, vmdk(1<<63, "")), appliance.ErrInvalid},
		"vmdk with extents":    {ova(ovf, file{disk.name, "createType=\"monolithicFlat\"\nRW 8 FLAT \"/etc/passwd\" 0"}), appliance.ErrNotSelfContained},
		"embedded extents":     {ova(ovf, vmdk(0, `RW 8 FLAT "/etc/passwd" 0`)), appliance.ErrNotSelfContained},
		"vmdk with parent":     {ova(ovf, vmdk(8, `parentFileNameHint="/etc/passwd"`)), appliance.ErrNotSelfContained},
		"backing file":         {qcow2(15), appliance.ErrNotSelfContained},
		"data file":            {qcow2(79), appliance.ErrNotSelfContained},
		"raw":                  {file{"disk.qcow2", "anything"}, appliance.ErrInvalid},
		"plain qcow2":          {qcow2(), nil},
	} {
		if _, _, err := unpack(t, c.image); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

// Each disk is within the limit, but their sum is not.
func TestDisksShareOneLimit(t *testing.T) {
	const item = "<Item><ResourceType>17</ResourceType><HostResource>/disk/d</HostResource></Item>"
	ovf := file{"box.ovf", `<Envelope><References><File id="f" href="disk" compression="gzip"/></References>
		<DiskSection><Disk diskId="d" fileRef="f"/></DiskSection>
		<VirtualSystem><VirtualHardwareSection>` + strings.Repeat(item, vm.MaxDisks) + `</VirtualHardwareSection></VirtualSystem></Envelope>`}
	zeros := gzipped(file{content: string(make([]byte, 1<<20))})
	disk := file{"disk", gzipped(vmdk(1<<30, "")).content + strings.Repeat(zeros.content, 80)}

	if _, _, err := unpack(t, ova(ovf, disk)); !errors.Is(err, limits.ErrTooLarge) {
		t.Errorf("got the error %v, want %v", err, limits.ErrTooLarge)
	}
}

// A descriptor's other files must not be links, which could lead to the user's own disks.
func TestLinksAreRefused(t *testing.T) {
	ovf := descriptor()
	disk := vmdk(2048, "")
	files := []file{ovf, disk, manifest(ovf, disk)}
	for _, linked := range files {
		dir := t.TempDir()
		for _, f := range files {
			if err := os.WriteFile(filepath.Join(dir, f.name), []byte(f.content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		path := filepath.Join(dir, linked.name)
		if err := errors.Join(os.Rename(path, filepath.Join(dir, "private")), os.Symlink("private", path)); err != nil {
			t.Skip(err)
		}

		want := appliance.ErrInvalid
		if linked == ovf { // the user has named this one
			want = nil
		}
		a, err := appliance.Open(filepath.Join(dir, ovf.name))
		if !errors.Is(err, want) {
			t.Errorf("%s is a link: got the error %v, want %v", linked.name, err, want)
		}
		if err == nil {
			a.Close()
		}
	}
}

func FuzzOVA(f *testing.F) {
	ovf := descriptor()
	disk := vmdk(2048, "")
	f.Add(ova(ovf, disk).content)
	f.Add(ova(ovf, disk, manifest(ovf, disk)).content)
	f.Fuzz(func(t *testing.T, content string) { unpack(t, file{"box.ova", content}) })
}
