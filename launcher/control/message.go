package control

import (
	"encoding/json"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A message is a line of a stream that is not an event. Its type determines which fields are set.
type message struct {
	Type messageType `json:"type"`

	ID       int             `json:"id,omitempty"` // question ID, from 1; repeated in an answer or a withdrawal
	Prompt   *prompt         `json:"prompt,omitempty"`
	Packages *packageRequest `json:"packages,omitempty"`
	Answer   string          `json:"answer,omitempty"`
	Skipped  int64           `json:"skipped,omitempty"`
	Now      bool            `json:"now,omitempty"` // stop at once and only clean up
	Result   json.RawMessage `json:"result,omitempty"`
	Error    *Error          `json:"error,omitempty"` // error of the whole request, or of one question
}

// messageType is the "type" of a line. No event may have one of these types.
type messageType string

// Messages from the server.
const (
	typeQuestion  messageType = "question" // the message has the field Prompt or Packages set
	typeWithdrawn messageType = "withdrawn"
	typeSkipped   messageType = "skipped"
	typeResult    messageType = "result"
	typeError     messageType = "error"
)

// Messages from the client.
const (
	typeAnswer messageType = "answer"
	typeStop   messageType = "stop"
)

// A prompt is a question for the user. The fields are the arguments of a [gat.Asker].
type prompt struct {
	Site   string `json:"site,omitempty"`
	Text   string `json:"text"`
	Secret bool   `json:"secret,omitempty"`
}

// A packageRequest asks the client to put a job's packages for one platform into the package cache.
type packageRequest struct {
	Layer    wire.Digest `json:"layer"`
	Platform string      `json:"platform"`
	Missing  []string    `json:"missing,omitempty"`
}
