package wire

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/fxamacker/cbor/v2"
)

// Limits of a frame.
const (
	// MaxFrame is the maximum size of a frame on a link in bytes, excluding the length field.
	MaxFrame = 256 << 10
	// MaxManifest is the maximum size of an encoded manifest or list of modification times, in bytes.
	MaxManifest = 16 << 20
)

// Kind identifies the type of a message on the wire. Numbers are never reused.
type Kind uint8

// Message is a value that can be sent over a link. Every message is a pointer to a struct of this package.
type Message interface {
	// Kind returns the message's number on the wire.
	Kind() Kind
	// Validate reports the first field that is out of its limits. Decode calls it.
	Validate() error
}

// ErrInvalid matches every error for an invalid message or encoding.
var ErrInvalid = errors.New("invalid message")

func invalidf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}

// codec holds the two modes of the CBOR library; it is immutable.
type codec struct {
	enc cbor.EncMode
	dec cbor.DecMode
}

// newCodec returns a codec for arrays of up to maxItems elements. If text is true, strings must be UTF-8.
// Otherwise they may hold any bytes, as file names do.
func newCodec(maxItems int, text bool) codec {
	options := cbor.CoreDetEncOptions()
	bytes := cbor.ByteStringToStringForbidden
	if !text {
		options.String = cbor.StringToByteString
		bytes = cbor.ByteStringToStringAllowed
	}
	enc, err := options.EncMode()
	if err != nil {
		panic(err) // unreachable: the options are constant
	}

	dec, err := cbor.DecOptions{
		DupMapKey:          cbor.DupMapKeyEnforcedAPF,
		IndefLength:        cbor.IndefLengthForbidden,
		TagsMd:             cbor.TagsForbidden,
		IntDec:             cbor.IntDecConvertSignedOrFail,
		ExtraReturnErrors:  cbor.ExtraDecErrorUnknownField,
		UTF8:               cbor.UTF8RejectInvalid,
		ByteStringToString: bytes,
		MaxNestedLevels:    12, // the deepest value is a symbol version in the Needs of a program
		MaxArrayElements:   maxItems,
		MaxMapPairs:        1024,
	}.DecMode()
	if err != nil {
		panic(err) // unreachable: the options are constant
	}
	return codec{enc, dec}
}

// maxListItems limits each array in a manifest or in its list of modification times.
const maxListItems = 512 << 10

var (
	messages = newCodec(16<<10, true)
	lists    = newCodec(maxListItems, false) // for manifests, modification times and [EncodeLocal]
)

// Encode returns the message's kind byte and body, without the length field. It panics if the message
// exceeds its limits, which is a bug in the sender.
func Encode(m Message) []byte {
	if err := m.Validate(); err != nil {
		panic(fmt.Sprintf("wire: encode %T: %v", m, err))
	}
	body, err := messages.enc.Marshal(m)
	if err != nil {
		panic(fmt.Sprintf("wire: encode %T: %v", m, err))
	}
	if len(body)+1 > MaxFrame {
		panic(fmt.Sprintf("wire: encode %T: body of %d bytes exceeds MaxFrame", m, len(body)))
	}
	return append([]byte{byte(m.Kind())}, body...)
}

// Decode is the inverse of Encode. It is safe for untrusted input. Its errors match ErrInvalid.
func Decode(b []byte) (Message, error) {
	if len(b) == 0 {
		return nil, invalidf("message is empty")
	}
	if len(b) > MaxFrame {
		return nil, invalidf("message of %d bytes is too large", len(b))
	}
	m := newMessage(Kind(b[0]))
	if m == nil {
		return nil, invalidf("unknown message kind %d", b[0])
	}
	if err := messages.dec.Unmarshal(b[1:], m); err != nil {
		return nil, invalidf("%T: %v", m, err)
	}
	if err := m.Validate(); err != nil {
		return nil, err
	}
	return m, nil
}

// WriteFrame writes one message with its length, in one Write.
func WriteFrame(w io.Writer, m Message) error { return writeFrame(w, Encode(m)) }

// WriteValue writes a struct as a frame without a kind, for protocols that have a stream of their own.
func WriteValue(w io.Writer, v any) error {
	b, err := messages.enc.Marshal(v)
	if err != nil {
		return err
	}
	return writeFrame(w, b)
}

// ReadValue reads a frame written by [WriteValue], of at most limit bytes (0 means [MaxFrame]). The caller
// must validate the fields.
func ReadValue(r io.Reader, limit int, v any) error {
	b, err := readFrame(r, limit)
	if err != nil {
		return err
	}
	if err := messages.dec.Unmarshal(b, v); err != nil {
		return invalidf("%T: %v", v, err)
	}
	return nil
}

// EncodeLocal encodes a struct for another process of the same binary. Its strings may hold any bytes, as file names do.
func EncodeLocal(v any) ([]byte, error) { return lists.enc.Marshal(v) }

// DecodeLocal is the inverse of [EncodeLocal].
func DecodeLocal(b []byte, v any) error { return lists.dec.Unmarshal(b, v) }

func writeFrame(w io.Writer, b []byte) error {
	frame := make([]byte, 4, 4+len(b))
	binary.BigEndian.PutUint32(frame, uint32(len(b)))
	_, err := w.Write(append(frame, b...))
	return err
}

// ReadFrame reads one message of at most limit bytes (0 means [MaxFrame]).
// It returns io.EOF only at a frame's boundary.
func ReadFrame(r io.Reader, limit int) (Message, error) {
	b, err := readFrame(r, limit)
	if err != nil {
		return nil, err
	}
	return Decode(b)
}

// ReadAs reads one message of type M, as [ReadFrame] does. A valid message of another
// type is an error that matches [ErrInvalid]. The result is nil if and only if there is an error.
func ReadAs[M Message](r io.Reader, limit int) (M, error) {
	frame, err := ReadFrame(r, limit)
	m, ok := frame.(M)
	if err == nil && !ok {
		err = invalidf("got %T, want %T", frame, m)
	}
	return m, err
}

// Read reads one frame of at most limit bytes (0 means [MaxFrame]) and decodes it as a T.
// If *T is a [Message], Read is like [ReadAs]. If T is Message itself, it accepts any message.
// Otherwise it is like [ReadValue], and also calls the Validate method of *T if there is one.
func Read[T any](r io.Reader, limit int) (*T, error) {
	v := new(T)
	switch p := any(v).(type) {
	case Message:
		m, err := ReadFrame(r, limit)
		if err != nil {
			return nil, err
		}
		if v, ok := any(m).(*T); ok {
			return v, nil
		}
		return nil, invalidf("got %T, want %T", m, p)
	case *Message:
		var err error
		if *p, err = ReadFrame(r, limit); err != nil {
			return nil, err
		}
		return v, nil
	}

	if err := ReadValue(r, limit, v); err != nil {
		return nil, err
	}
	if p, ok := any(v).(interface{ Validate() error }); ok {
		if err := p.Validate(); err != nil {
			return nil, err
		}
	}
	return v, nil
}

func readFrame(r io.Reader, limit int) ([]byte, error) {
	if limit <= 0 || limit > MaxFrame {
		limit = MaxFrame
	}

	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if n == 0 || n > uint32(limit) {
		return nil, invalidf("frame length %d is out of range", n)
	}

	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return nil, err
	}
	return b, nil
}

// Clip converts an arbitrary string to valid UTF-8 of at most limit bytes, so that it fits in a message. A
// truncated string ends in "...".
func Clip(s string, limit int) string {
	s = strings.ToValidUTF8(s, "?")
	if len(s) <= limit {
		return s
	}
	return strings.ToValidUTF8(s[:limit-3], "") + "..."
}

// Text returns s as valid UTF-8 of at most [MaxReason] bytes, so that it fits in a message.
func Text(s string) string { return Clip(s, MaxReason) }
