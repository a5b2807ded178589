package ca

import (
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"net"
	"slices"
	"strings"
	"unicode"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// An Invitation holds everything that a guest needs to join a session. Its text is
//
//	"zor1" base32(pin secret "SESSION HUB..." CRC-32)
//
// in lower case, so that one double click selects it.
type Invitation struct {
	Session wire.SessionID
	Pin     Pin
	Secret  InvitationSecret
	Hubs    []string // the public hubs, as HOST:PORT; 1 to [MaxInvitationHubs]
}

// An InvitationSecret is the random secret of an [Invitation].
type InvitationSecret [16]byte

// MaxInvitationHubs limits the addresses in an [Invitation].
const MaxInvitationHubs = 8

const invitationPrefix = "zor1"

var invitationEncoding = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

// Errors of [ParseInvitation].
var (
	ErrNoInvitation      = errors.New("this is not a token of zorilla invite")
	ErrDamagedInvitation = errors.New("the token is incomplete or was changed")
)

// ID returns the name by which an invitation is listed and revoked. It does not reveal the secret.
func (s InvitationSecret) ID() string {
	sum := sha256.Sum256(s[:])
	return invitationEncoding.EncodeToString(sum[:5])
}

// Encode returns the invitation's text, which is secret.
func (i Invitation) Encode() string {
	b := slices.Concat(i.Pin[:], i.Secret[:], []byte(string(i.Session)+" "+strings.Join(i.Hubs, " ")))
	return invitationPrefix + invitationEncoding.EncodeToString(binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b)))
}

// ParseInvitation is the inverse of [Invitation.Encode]. It ignores white space, because mail programs
// break long lines. Its errors never contain the text.
func ParseInvitation(text string) (Invitation, error) {
	text, ok := strings.CutPrefix(strings.Join(strings.Fields(text), ""), invitationPrefix)
	if !ok {
		return Invitation{}, ErrNoInvitation
	}

	var i Invitation
	b, err := invitationEncoding.DecodeString(text)
	end := len(b) - crc32.Size
	if err != nil || end < len(i.Pin)+len(i.Secret) || binary.BigEndian.Uint32(b[end:]) != crc32.ChecksumIEEE(b[:end]) {
		return Invitation{}, ErrDamagedInvitation
	}

	n := copy(i.Pin[:], b)
	n += copy(i.Secret[:], b[n:])
	fields := strings.Split(string(b[n:end]), " ")
	i.Session = wire.SessionID(fields[0])
	i.Hubs = fields[1:]
	invalidCount := len(i.Hubs) == 0 || len(i.Hubs) > MaxInvitationHubs
	if i.Session.Validate() != nil || invalidCount || slices.ContainsFunc(i.Hubs, isInvalidAddress) {
		return Invitation{}, ErrDamagedInvitation
	}
	return i, nil
}

// isInvalidAddress reports whether address is not a HOST:PORT of printable ASCII characters.
func isInvalidAddress(address string) bool {
	host, port, err := net.SplitHostPort(address)
	isOdd := func(r rune) bool { return r > unicode.MaxASCII || !unicode.IsPrint(r) }
	isComplete := err == nil && host != "" && port != ""
	return !isComplete || len(address) > wire.MaxName || strings.ContainsFunc(address, isOdd)
}
