package image

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// A SIF file has a header, a table of descriptors, and the objects that they describe. All numbers are little-endian.
type sifHeader struct {
	_                [64]byte // the "#!" line, magic, version, architecture and UUID
	_                [3]int64 // two times, and the number of free descriptors
	Descriptors      int64
	DescriptorOffset int64
}

type sifDescriptor struct {
	Type         int32
	Used         bool
	_            [3]uint32 // IDs
	Offset, Size int64
	_            [5]int64  // size with padding, times and owner
	_            [128]byte // name

	// The remaining fields are valid for a partition.
	FileSystem int32
	Role       int32
	Arch       [2]byte // two decimal digits; see sifArch
	_          [374]byte
}

const (
	sifPartition = 0x4004
	sifOCIIndex  = 0x400a

	sifSquashFS  = 1
	sifEncrypted = 5

	sifPrimary = 2
	sifOverlay = 4

	maxDescriptors = 4096
)

// sifArch returns the GOARCH for the architecture code of a SIF file, or "" if the code is unknown.
func sifArch(code [2]byte) string {
	return map[string]string{
		"01": "386", "02": "amd64", "03": "arm", "04": "arm64", "05": "ppc64", "06": "ppc64le",
		"07": "mips", "08": "mipsle", "09": "mips64", "10": "mips64le", "11": "s390x", "12": "riscv64",
	}[string(code[:])]
}

func isSIF(file io.ReaderAt) bool { return hasMagic(file, 32, "SIF_MAGIC") }

// unsupportedSIF returns the error for a SIF file with a feature that this package does not read.
func unsupportedSIF(feature string) error {
	return hint.Errorf(fmt.Errorf("%w: the SIF file %s", ErrFormat, feature), "convert it with apptainer build plain.sif FILE")
}

// readSIF finds the root file system of a SIF file.
func (img *Image) readSIF(file *io.SectionReader, arch string) error {
	var h sifHeader
	if binary.Read(file, binary.LittleEndian, &h) != nil || h.Descriptors > maxDescriptors || h.DescriptorOffset < 0 {
		return corruptf("the header of the SIF file is invalid")
	}

	table := io.NewSectionReader(file, h.DescriptorOffset, file.Size())
	for range h.Descriptors {
		var d sifDescriptor
		if binary.Read(table, binary.LittleEndian, &d) != nil {
			return corruptf("the SIF file is incomplete")
		}
		switch {
		case !d.Used: // an empty descriptor
		case d.Type == sifOCIIndex:
			return hint.Errorf(fmt.Errorf("%w: the file is an OCI-SIF image", ErrFormat), "use --image docker://NAME, or pull the image without --oci")
		case d.Type != sifPartition: // the entry is not a file system
		case d.Role == sifOverlay:
			return unsupportedSIF("has a writable overlay")
		case d.Role != sifPrimary: // only the primary partition is the root
		case d.FileSystem == sifEncrypted:
			return unsupportedSIF("is encrypted")
		case d.FileSystem != sifSquashFS:
			return unsupportedSIF("has a file system other than squashfs")
		case cmp.Or(sifArch(d.Arch), arch) != arch:
			return &PlatformError{Want: "linux/" + arch, Have: []string{"linux/" + sifArch(d.Arch)}}
		case d.Offset < 0 || d.Size < 0 || d.Size > file.Size()-d.Offset:
			return corruptf("the SIF file is incomplete")
		default:
			img.partition = io.NewSectionReader(file, d.Offset, d.Size)
		}
	}

	if img.partition == nil {
		return fmt.Errorf("%w: the SIF file has no root file system", ErrFormat)
	}
	_, err := openSquashFS(img.partition) // reports an unsupported compression before the file is sent to hosts
	return err
}

// Paths in a SIF image.
const (
	sifEnvDir    = "/.singularity.d/env"
	sifRunscript = "/.singularity.d/runscript"
)

// unpackSIF writes the files of a SIF image to t, and finds its scripts.
func (img *Image) unpackSIF(t *tree) error {
	s, err := openSquashFS(img.partition)
	if err != nil {
		return err
	}
	if err := s.unpack(t); err != nil {
		return err
	}
	if dir, err := t.resolve(path.Dir(sifRunscript)); err == nil {
		if _, err := t.lstat(path.Join(dir, path.Base(sifRunscript))); err == nil {
			img.Config.Entrypoint = []string{sifRunscript}
		}
	}

	scripts, err := fs.ReadDir(t, sifEnvDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s: %w", sifEnvDir, err)
	}
	for _, script := range scripts {
		if strings.HasSuffix(script.Name(), ".sh") {
			img.Config.EnvScripts = append(img.Config.EnvScripts, path.Join(sifEnvDir, script.Name()))
		}
	}
	return nil
}
