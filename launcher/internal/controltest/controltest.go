// Package controltest helps to test the clients and handlers of package control in memory.
package controltest

import (
	"context"
	"net"
	"reflect"
	"sync"
	"syscall"
	"testing"
	"time"
)

// A Listener is a socket in memory. Its connections have no buffer, and work with testing/synctest.
type Listener struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

// NewListener returns an open listener for a test in a synctest bubble.
func NewListener(t *testing.T) *Listener {
	// A goroutine of package http may sleep for half a second after its connection is closed, and must end in the bubble.
	t.Cleanup(func() { <-time.After(time.Second) })
	return &Listener{conns: make(chan net.Conn), closed: make(chan struct{})}
}

// Dial waits until the listener accepts a connection. It is a control.Dialer.
func (l *Listener) Dial(ctx context.Context) (net.Conn, error) {
	client, server := net.Pipe()
	select {
	case l.conns <- server:
		return client, nil
	case <-l.closed:
		return nil, syscall.ECONNREFUSED
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Accept implements [net.Listener].
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements [net.Listener].
func (l *Listener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

// Addr implements [net.Listener].
func (l *Listener) Addr() net.Addr { return &net.UnixAddr{Net: "unix", Name: "memory"} }

// Awkward is a string with invalid UTF-8 and other bytes that do not survive a round trip through
// encoding/json.
const Awkward = "caf\xe9 \uFFFDe9 \xef\xbf \x00\n\"<&>\\ufffd é"

// Filled returns a value in which every exported field is set, at any depth, except for interfaces. Every
// string is set to the argument text. A round trip of the value shows whether an encoding loses a field.
func Filled[T any](text string) T {
	var v T
	fill(reflect.ValueOf(&v).Elem(), text)
	return v
}

func fill(v reflect.Value, text string) {
	switch kind := v.Kind(); {
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Date(2030, 1, 2, 3, 4, 5, 6, time.UTC)))
	case kind == reflect.String:
		v.SetString(text)
	case kind == reflect.Bool:
		v.SetBool(true)
	case v.CanInt():
		v.SetInt(1)
	case v.CanUint():
		v.SetUint(1)
	case v.CanFloat():
		v.SetFloat(0.1)
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), text)
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), text)
	case kind == reflect.Array:
		fill(v.Index(0), text)
	case kind == reflect.Map:
		key := reflect.New(v.Type().Key()).Elem()
		value := reflect.New(v.Type().Elem()).Elem()
		fill(key, text)
		fill(value, text)
		v.Set(reflect.MakeMap(v.Type()))
		v.SetMapIndex(key, value)
	case kind == reflect.Struct:
		for field, value := range v.Fields() {
			if field.IsExported() {
				fill(value, text)
			}
		}
	}
}
