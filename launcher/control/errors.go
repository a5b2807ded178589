package control

import (
	"errors"
	"net/http"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// Code classifies an [Error].
type Code string

// The error codes.
const (
	CodeFailed       Code = "failed"        // the operation itself failed
	CodeBadRequest   Code = "bad_request"   // the request is malformed or has an unknown field
	CodeTooLarge     Code = "too_large"     // the request exceeds [Limits].MaxRequest
	CodeUnknownRoute Code = "unknown_route" // the server does not have the route
	CodeBusy         Code = "busy"          // the server has reached a limit
	CodeEnded        Code = "ended"         // the run has ended
)

// Error is an error that the server reports. A handler may return an *Error to choose the code.
// Any other error reaches the client with [CodeFailed].
type Error struct {
	Code    Code   `json:"code"`
	Message string `json:"message"` // the whole message for people

	// Parts holds the sites and hints of the handler's error. It may be empty.
	Parts hint.Failures `json:"failures,omitempty"`
}

func (e *Error) Error() string { return e.Message }

// Failures implements [hint.Describer].
func (e *Error) Failures() hint.Failures {
	if len(e.Parts) > 0 {
		return e.Parts
	}
	return hint.Failures{{Code: string(e.Code), Text: e.Message}}
}

// HasCode reports whether err is or wraps an [Error] with the given code.
func HasCode(err error, code Code) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Code == code
}

// asError returns err in the form that is sent to a client.
func asError(err error) *Error {
	reply := &Error{Code: CodeFailed, Message: err.Error(), Parts: hint.Of(err)}
	if e, ok := errors.AsType[*Error](err); ok {
		reply.Code = e.Code
	}
	return reply
}

func (c Code) httpStatus() int {
	switch c {
	case CodeBadRequest:
		return http.StatusBadRequest
	case CodeTooLarge:
		return http.StatusRequestEntityTooLarge
	case CodeUnknownRoute:
		return http.StatusNotFound
	case CodeBusy:
		return http.StatusServiceUnavailable
	case CodeEnded:
		return http.StatusGone
	}
	return http.StatusInternalServerError
}

// A DialError reports that a client could not connect. The server has not seen the request.
type DialError struct{ Err error }

func (e *DialError) Error() string { return e.Err.Error() }
func (e *DialError) Unwrap() error { return e.Err }

var (
	// ErrNoReply is returned if the server closes the connection without sending anything, because it has
	// just exited.
	ErrNoReply = errors.New("the process closed the connection without a reply")
	// ErrDisconnected is returned if the server closes the connection in the middle of its reply.
	ErrDisconnected = errors.New("the process closed the connection")
	// ErrProtocol is returned if the reply is not a reply of this API.
	ErrProtocol = errors.New("the process uses a different protocol, because another version of zorilla started it")

	// ErrClientGone is returned for a question that the client can no longer answer.
	ErrClientGone = errors.New("cannot ask the user: the zorilla command has exited")
)
