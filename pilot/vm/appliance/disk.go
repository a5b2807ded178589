package appliance

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/pilot/vm"
)

const (
	sectorSize = 512
	// headSize is the number of bytes at the start of a disk that inspectDisk needs. They include the part of a
	// VMDK's descriptor that QEMU reads.
	headSize = 21 * sectorSize
)

// ErrNotSelfContained is wrapped by the error for a disk that refers to other files. On a host, such a name could
// lead to any file of the user.
var ErrNotSelfContained = errors.New("the disk refers to another file")

const convertHint = "if you trust the disk, run qemu-img convert -O qcow2 DISK new.qcow2, and use --image new.qcow2"

// inspectDisk returns QEMU's name for the format of the disk that starts with head, and its capacity in bytes.
func inspectDisk(head []byte) (format string, size int64, err error) {
	head = append(head[:len(head):len(head)], make([]byte, headSize)...)[:headSize]

	var capacity uint64
	switch {
	case bytes.HasPrefix(head, []byte("QFI\xfb")):
		format = "qcow2"
		capacity, err = inspectQCOW2(head)
	case bytes.HasPrefix(head, []byte("KDMV")):
		format = "vmdk"
		capacity, err = inspectVMDK(head)
	case bytes.Contains(head, []byte("createType")):
		err = fmt.Errorf("%w: it is a VMDK descriptor", ErrNotSelfContained)
	default:
		err = invalidf("the format is neither qcow2 nor sparse VMDK")
	}

	if err != nil {
		return "", 0, hint.Errorf(err, convertHint)
	}
	size, err = checkCapacity(capacity)
	return format, size, err
}

// checkCapacity returns a capacity in bytes, rounded up to whole sectors.
func checkCapacity(bytes uint64) (int64, error) {
	if bytes == 0 || bytes > vm.MaxDiskSize {
		return 0, invalidf("a capacity of %d bytes is out of range", bytes)
	}
	return int64(bytes+sectorSize-1) / sectorSize * sectorSize, nil
}

// inspectQCOW2 reads the header that docs/interop/qcow2.rst in QEMU's source describes.
func inspectQCOW2(head []byte) (capacity uint64, err error) {
	const externalData = 1 << 2
	order := binary.BigEndian
	switch version := order.Uint32(head[4:]); {
	case version != 2 && version != 3:
		return 0, invalidf("qcow2 has no version %d", version)
	case order.Uint64(head[8:]) != 0:
		return 0, fmt.Errorf("%w: it has a backing file", ErrNotSelfContained)
	case version == 3 && order.Uint64(head[72:])&externalData != 0:
		return 0, fmt.Errorf("%w: it has an external data file", ErrNotSelfContained)
	case order.Uint32(head[32:]) != 0:
		return 0, invalidf("it is encrypted")
	}
	return order.Uint64(head[24:]), nil
}

// inspectVMDK reads the header of a sparse extent, as VMware's "Virtual Disk Format 5.0" describes it.
func inspectVMDK(head []byte) (capacity uint64, err error) {
	sectors := binary.LittleEndian.Uint64(head[12:])
	switch {
	case sectors == 0: // QEMU would open the extents that the embedded descriptor lists
		return 0, fmt.Errorf("%w: it has only a descriptor", ErrNotSelfContained)
	case bytes.Contains(head, []byte("parentFileNameHint")):
		return 0, fmt.Errorf("%w: it has a parent disk", ErrNotSelfContained)
	}
	return min(sectors, vm.MaxDiskSize) * sectorSize, nil
}
