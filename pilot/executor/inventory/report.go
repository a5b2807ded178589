package inventory

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A Report is a pilot's message to the launcher that it has installed one layer of a job's packages. It is
// the request on a [wire.StreamInventory]. The list itself is sent only if the launcher asks for it, because
// most pilots of a job have the same one:
//
//	pilot                 launcher
//	Report          ──►
//	                ◄──   reply{SendList: true}     if the list is unknown
//	parts of List   ──►
//	                ◄──   reply{}                   the report is recorded
type Report struct {
	Job      wire.JobID
	Layer    wire.Digest
	Platform string      // the host's platform tag, such as "manylinux_2_36_x86_64"
	List     wire.Digest // see [List.Digest]
	Count    int         // number of packages in the list

	Took time.Duration // duration of the download and installation; 0 if the host had the layer already

	// Waiting means that the layer is not installed yet, because the pilot waits for another process that
	// installs it. Such a report has no list.
	Waiting bool
	// Emulated is a warning for the user if the layer is a virtual machine that runs without KVM. Such a report has
	// no list.
	Emulated string
	// Complete means that a worker's interpreters load no packages besides the job's. Such a report follows the one
	// for a new installation.
	Complete bool
}

// Validate checks a report that came from the network.
func (r *Report) Validate() error {
	negative := r.Count < 0 || r.Took < 0
	if r.Platform != printable(r.Platform) || len(r.Emulated) > wire.MaxReason || negative {
		return fmt.Errorf("%w: report of installed packages", wire.ErrInvalid)
	}
	return nil
}

type reply struct{ SendList bool }

// partSize is the number of packages in one frame. That many packages with the longest names fit in
// [wire.MaxFrame].
const partSize = 400

// Send reports the list on a new stream, and returns when the launcher has recorded the report. It sets the
// report's List and Count.
func Send(ctx context.Context, stream io.ReadWriteCloser, r Report, list List) error {
	r.List = list.Digest()
	r.Count = len(list)
	answer, err := transport.Exchange[reply](ctx, stream, wire.StreamInventory, &r)
	if err != nil || !answer.SendList {
		return err
	}
	defer context.AfterFunc(ctx, func() { stream.Close() })()
	for part := range slices.Chunk(list, partSize) {
		if err := wire.WriteValue(stream, part); err != nil {
			return err
		}
	}
	_, err = transport.Receive[reply](ctx, stream, wire.StreamInventory)
	return err
}

// ReceiveList asks the sender of the report for its list. An invalid list, or one that does not match the
// report, is an error that matches [wire.ErrInvalid].
func (r *Report) ReceiveList(ctx context.Context, stream io.ReadWriteCloser) (List, error) {
	if !transport.Reply(stream, &reply{SendList: true}) {
		return nil, io.ErrClosedPipe
	}
	var list List
	for received := 0; received < min(r.Count, MaxPackages); received += partSize {
		part, err := transport.ReadRequest[List](ctx, stream, wire.StreamInventory)
		if err != nil {
			return nil, err
		}
		list = append(list, *part...)
	}
	if list.Digest() != r.List {
		return nil, fmt.Errorf("%w: list of packages does not match its digest", wire.ErrInvalid)
	}
	return list, list.Validate()
}

// Confirm informs the sender of a report that the report is recorded.
func Confirm(stream io.WriteCloser) { transport.Reply(stream, new(reply)) }
