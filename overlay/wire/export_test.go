package wire

// EncodeCoordinate encodes a coordinate as messages carry it.
func EncodeCoordinate(c Coordinate) ([]byte, error) { return messages.enc.Marshal(c) }

// DecodeCoordinate decodes and validates a coordinate in the same way as Decode does within a message.
func DecodeCoordinate(b []byte) (c Coordinate, err error) {
	if err := messages.dec.Unmarshal(b, &c); err != nil {
		return c, invalidf("%v", err)
	}
	return c, c.Validate()
}

// DecodeFiles is the fast path of DecodeManifest, and DecodeList is the general decoder.
var DecodeFiles, DecodeList = decodeFiles, decodeList

// IsKnownKind reports whether Decode has a message type for k.
func IsKnownKind(k Kind) bool { return newMessage(k) != nil }
