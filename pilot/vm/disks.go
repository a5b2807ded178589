package vm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
)

// writeOverlay creates an empty disk in the format qcow2, version 2, with a capacity of size bytes. It names no
// backing file, because QEMU gets that on its command line. Hosts therefore do not need qemu-img.
func writeOverlay(path string, size int64) error {
	const (
		clusterBits = 16
		cluster     = 1 << clusterBits
		perTable    = cluster / 8 * cluster // bytes of the disk that one entry of the L1 table covers
		clusters    = 4                     // the header, the refcount table, one refcount block and the L1 table
	)

	order := binary.BigEndian
	image := make([]byte, clusters*cluster)
	copy(image, "QFI\xfb")
	order.PutUint32(image[4:], 2) // version
	order.PutUint32(image[20:], clusterBits)
	order.PutUint64(image[24:], uint64(size))
	order.PutUint32(image[36:], uint32((size+perTable-1)/perTable)) // entries of the L1 table
	order.PutUint64(image[40:], 3*cluster)                          // offset of the L1 table
	order.PutUint64(image[48:], cluster)                            // offset of the refcount table
	order.PutUint32(image[56:], 1)                                  // clusters of the refcount table

	order.PutUint64(image[cluster:], 2*cluster)
	for i := range clusters {
		order.PutUint16(image[2*cluster+2*i:], 1)
	}
	return os.WriteFile(path, image, 0o600)
}

// A seedFile is a file of the seed.
type seedFile struct {
	name    string // lower case
	content io.Reader
}

// sectorSize is the size of a sector of ISO 9660, in bytes.
const sectorSize = 2048

// writeSeed creates an ISO 9660 file system with the label that cloud-init looks for, and with the files in its
// root directory. It has no extensions and no path table, which Linux does not need.
func writeSeed(path string, files ...seedFile) (err error) {
	const descriptor, terminator, directory = 16, 17, 18 // sectors
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()

	root := directoryRecord("\x00", directory, sectorSize, true)
	listing := append(bytes.Clone(root), directoryRecord("\x01", directory, sectorSize, true)...)
	next := int64(directory + 1)
	for _, file := range files {
		size, err := io.Copy(io.NewOffsetWriter(f, next*sectorSize), file.content)
		if err != nil {
			return err
		}
		listing = append(listing, directoryRecord(strings.ToUpper(file.name)+".;1", next, size, false)...)
		next += size/sectorSize + 1
	}

	head := make([]byte, (directory+1)*sectorSize)
	volume := head[descriptor*sectorSize:]
	copy(volume, fmt.Sprintf("\x01CD001\x01\x00%-32s%-32s", "LINUX", "CIDATA"))
	putBothOrders(volume[80:], 4, next)
	putBothOrders(volume[120:], 2, 1) // number of volumes
	putBothOrders(volume[124:], 2, 1) // number of this volume
	putBothOrders(volume[128:], 2, sectorSize)
	copy(volume[156:], root)
	volume[881] = 1 // version of the file structure
	copy(head[terminator*sectorSize:], "\xffCD001\x01")
	copy(head[directory*sectorSize:], listing)
	if _, err := f.WriteAt(head, 0); err != nil {
		return err
	}
	return f.Truncate(next * sectorSize)
}

// directoryRecord returns the entry of an ISO 9660 directory for a file of size bytes that starts at a sector.
func directoryRecord(name string, sector, size int64, isDir bool) []byte {
	record := make([]byte, (33+len(name)+1)&^1)
	record[0] = byte(len(record))
	putBothOrders(record[2:], 4, sector)
	putBothOrders(record[10:], 4, size)
	copy(record[18:], []byte{100, 1, 1}) // 1 January 2000
	if isDir {
		record[25] = 2
	}
	putBothOrders(record[28:], 2, 1) // number of the volume
	record[32] = byte(len(name))
	copy(record[33:], name)
	return record
}

// putBothOrders stores a number of width bytes twice: in little-endian order, and then in big-endian order.
func putBothOrders(b []byte, width int, value int64) {
	for i := range width {
		b[i] = byte(value >> (8 * i))
		b[2*width-1-i] = b[i]
	}
}
