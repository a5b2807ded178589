package migrate

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
)

// Request returns a saved request in the present format. The first requests had no version, and listed the variables
// without a saved value in "unsaved_env".
func Request(data []byte) ([]byte, error) {
	if bytes.HasPrefix(data, []byte(`{"v":`)) {
		return data, nil
	}

	var request map[string]json.RawMessage
	if err := json.Unmarshal(data, &request); err != nil || request == nil {
		return data, err
	}
	if _, hasVersion := request["v"]; hasVersion {
		return data, nil
	}
	request["v"] = json.RawMessage("1")

	if spec, ok := request["spec"]; ok {
		var err error
		if request["spec"], err = withOmitted(spec); err != nil {
			return nil, err
		}
	}
	return json.Marshal(request)
}

// withOmitted replaces "unsaved_env" by "omitted", and removes those names from "env". It also lists the command of a
// job that is not a sweep, if a value was removed from it.
func withOmitted(data json.RawMessage) (json.RawMessage, error) {
	var old struct {
		Env     []string  `json:"env"`
		Unsaved []string  `json:"unsaved_env"`
		Command []string  `json:"command"`
		Earlier *struct{} `json:"earlier"`
	}
	if err := json.Unmarshal(data, &old); err != nil {
		return nil, err
	}

	var omitted []map[string]string
	for _, name := range old.Unsaved {
		omitted = append(omitted, map[string]string{"flag": "env", "value": name + "=VALUE"})
	}
	isMasked := func(word string) bool { return strings.HasSuffix(word, "=...") }
	if old.Earlier == nil && slices.ContainsFunc(old.Command, isMasked) {
		omitted = append(omitted, map[string]string{"flag": "command"})
	}
	if len(omitted) == 0 {
		return data, nil
	}

	var fields map[string]json.RawMessage
	if err := json.Unmarshal(data, &fields); err != nil {
		return nil, err
	}
	spec := make(map[string]any)
	for name, value := range fields {
		spec[name] = value
	}
	delete(spec, "unsaved_env")
	spec["env"] = slices.DeleteFunc(old.Env, func(name string) bool { return slices.Contains(old.Unsaved, name) })
	spec["omitted"] = omitted
	return json.Marshal(spec)
}
