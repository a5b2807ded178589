package format

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Package encoding/json silently replaces each byte of a string that is not valid UTF-8 by U+FFFD.
// The functions in this file escape such bytes instead. They do it for every string in a value, so a
// field that is added later cannot be forgotten.

// escapeMark begins an escaped byte. Two hexadecimal digits follow.
const escapeMark = "\uFFFD"

// MarshalJSON returns v as one line of JSON, with the newline. It preserves strings that are not valid
// UTF-8, such as some file names. It does not change v.
func MarshalJSON[T any](v T) ([]byte, error) {
	data, err := json.Marshal(v)
	if err == nil && hasEscapeMark(data) {
		data, err = json.Marshal(mapStrings(reflect.ValueOf(v), escape).Interface())
	}
	if err != nil {
		return nil, err
	}
	return append(data, '\n'), nil
}

// UnmarshalJSON is the inverse of [MarshalJSON]. With strict set, an unknown field is an error.
func UnmarshalJSON[T any](data []byte, strict bool) (T, error) {
	var v T
	dec := json.NewDecoder(bytes.NewReader(data))
	if strict {
		dec.DisallowUnknownFields()
	}
	if err := dec.Decode(&v); err != nil {
		return v, err
	}
	if hasEscapeMark(data) {
		value := reflect.ValueOf(&v).Elem()
		value.Set(mapStrings(value, unescape))
	}
	return v, nil
}

// hasEscapeMark reports whether a JSON text contains U+FFFD, literally or as json.Marshal writes it
// for an invalid byte.
func hasEscapeMark(data []byte) bool {
	return bytes.Contains(data, []byte(escapeMark)) || bytes.Contains(data, []byte(`\ufffd`))
}

// escape returns s as valid UTF-8. It escapes each invalid byte, and each byte of a real U+FFFD.
func escape(s string) string {
	var b strings.Builder
	for s != "" {
		r, size := utf8.DecodeRuneInString(s)
		if r == utf8.RuneError {
			size = 1
			fmt.Fprintf(&b, "%s%02x", escapeMark, s[0])
		} else {
			b.WriteString(s[:size])
		}
		s = s[size:]
	}
	return b.String()
}

// unescape is the inverse of escape. A mark without two hexadecimal digits stands for itself.
func unescape(s string) string {
	var b strings.Builder
	for {
		before, after, found := strings.Cut(s, escapeMark)
		b.WriteString(before)
		if !found {
			return b.String()
		}
		s = after
		n, err := strconv.ParseUint(s[:min(2, len(s))], 16, 8)
		if err != nil || len(s) < 2 {
			b.WriteString(escapeMark)
			continue
		}
		b.WriteByte(byte(n))
		s = s[2:]
	}
}

// mapStrings returns a copy of v in which f has replaced every string that encoding/json can see.
func mapStrings(v reflect.Value, f func(string) string) reflect.Value {
	out := reflect.New(v.Type()).Elem()
	out.Set(v)
	mapInPlace(out, f)
	return out
}

// mapInPlace replaces the strings in v, which is addressable. It copies everything that v refers to.
func mapInPlace(v reflect.Value, f func(string) string) {
	if v.IsZero() {
		return
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString(f(v.String()))
	case reflect.Pointer:
		v.Set(mapStrings(v.Elem(), f).Addr())
	case reflect.Interface:
		v.Set(mapStrings(v.Elem(), f))
	case reflect.Struct:
		for field, value := range v.Fields() {
			// The fields of an embedded struct are visible even if its type is not exported.
			if field.IsExported() || (field.Anonymous && value.Kind() == reflect.Struct) {
				mapInPlace(value, f)
			}
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return
		}
		v.Set(reflect.AppendSlice(reflect.MakeSlice(v.Type(), 0, v.Len()), v))
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			mapInPlace(v.Index(i), f)
		}
	case reflect.Map:
		mapped := reflect.MakeMapWithSize(v.Type(), v.Len())
		for key, value := range v.Seq2() {
			mapped.SetMapIndex(mapStrings(key, f), mapStrings(value, f))
		}
		v.Set(mapped)
	}
}
