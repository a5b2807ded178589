package wire

import (
	"fmt"
	"reflect"
	"strings"
	"unicode/utf8"
)

// String returns the name of the kind, such as "claim".
func (k Kind) String() string {
	if messageTypes[k] == nil {
		return fmt.Sprintf("kind%d", uint8(k))
	}
	return strings.ToLower(messageTypes[k].Name())
}

// messageTypes maps each kind to the struct type of its message.
var messageTypes = typesByKind(
	new(Hello),
	new(Welcome),
	new(PeersChanged),
	new(Ping),
	new(Pong),
	new(Leave),
	new(Tokens),
	new(Retire),
	new(Remains),
	new(LimitReached),
	new(Expel),
	new(Advert),
	new(Claim),
	new(Hold),
	new(Grant),
	new(Refuse),
	new(Release),
	new(Report),
	new(Ack),
	new(Stop),
	new(Closed),
	new(Renew),
	new(Tasks),
	new(TaskReport),
	new(RunningTasksWanted),
	new(RunningTasks),
	new(Appointment),
	new(Rejoin),
	new(Rejoined),
	new(Borrow),
	new(Lend),
	new(Ranks),
	new(SiteWorkers),
	new(SiteTasks),
	new(Delivered),
	new(CancelTasks),
	new(TasksCancelled),
	new(ResultsLost),
	new(Appointed),
	new(Open),
	new(Accepted),
	new(Lane),
	new(AttachLane),
	new(Reach),
	new(Punch),
	new(Observed),
	new(Listen),
	new(Listening),
	new(Dial),
	new(GrowOrder),
	new(Grown),
	new(NewVersion),
	new(Deposit),
	new(CheckpointWanted),
	new(Replicate),
	new(VersionReply),
	new(Handover),
	new(PackagesWanted),
	new(Packages),
	new(Join),
	new(Admitted),
	new(Want),
	new(Missing),
	new(SwarmJoin),
	new(Roster),
	new(SwarmStatus),
	new(Have),
	new(PieceWanted),
	new(Piece),
	new(Export),
	new(Exported),
	new(SiteFileWanted),
	new(SiteFile),
	new(Output),
	new(Resume),
	new(Received),
	new(Exchange),
	new(ExchangeReply),
	new(Datagram),
	new(Probe),
	new(ProbeReply),
	new(Placed),
	new(Free),
	new(Tables),
	new(Find),
	new(Found),
	new(LinkStates),
	new(LinksHeld),
	new(Advice),
	new(Serve),
	new(MembershipRequests),
	new(MembershipEvents),
	new(Notice),
)

func typesByKind(list ...Message) (types [256]reflect.Type) {
	for _, m := range list {
		if types[m.Kind()] != nil {
			panic(fmt.Sprintf("wire: %T has the kind of %v", m, types[m.Kind()]))
		}
		types[m.Kind()] = reflect.TypeOf(m).Elem()
	}
	return types
}

// newMessage returns an empty message of a kind, or nil for unknown ones.
func newMessage(k Kind) Message {
	if messageTypes[k] == nil {
		return nil
	}
	return reflect.New(messageTypes[k]).Interface().(Message)
}

// checkText checks that s is valid UTF-8 of at most max bytes.
func checkText(field, s string, max int) error {
	if len(s) > max {
		return invalidf("%s has %d bytes, the limit is %d", field, len(s), max)
	}
	if !utf8.ValidString(s) {
		return invalidf("%s is not UTF-8", field)
	}
	return nil
}
