package migrate

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"time"
)

// An object is a JSON object whose values are copied without being understood.
type object map[string]any

// oldReport holds the fields of report.json from which [Events] takes a run's history.
type oldReport struct {
	Run      string          `json:"run"`
	App      string          `json:"app"`
	Started  time.Time       `json:"started"`
	Outcome  string          `json:"outcome"`
	Exit     int             `json:"exit"`
	Error    string          `json:"error"`
	Failures json.RawMessage `json:"failures"`
	Wall     float64         `json:"wall_s"`
	Sweep    *struct {
		Tasks      int    `json:"tasks"`
		Done       int    `json:"done"`
		EarlierRun string `json:"earlier_run"`
	} `json:"sweep"`
	Workers []oldWorker `json:"workers"`
	Sites   []object    `json:"sites"`
}

type oldWorker struct {
	Rank    int       `json:"rank"`
	Attempt int       `json:"attempt"`
	Site    string    `json:"site"`
	Host    string    `json:"host"`
	State   string    `json:"state"`
	Exit    *int      `json:"exit"`
	Signal  string    `json:"signal"`
	Reason  string    `json:"reason"`
	Started time.Time `json:"started"`
	Ended   time.Time `json:"ended"`
	Memory  int64     `json:"memory"`
	CPU     float64   `json:"cpu_s"`
	Seconds float64   `json:"seconds"`
}

// Events returns the events of a run whose record has none, from its report.json. The first releases stored events only
// in the state directory. The result has the start and end of the run, its sites and the last attempt of each worker.
// The finished tasks of a sweep count as done before the start, because the report does not list them.
func Events(report []byte) ([]byte, error) {
	var r oldReport
	if err := json.Unmarshal(report, &r); err != nil {
		return nil, fmt.Errorf("report.json: %w", err)
	}
	end := r.Started.Add(time.Duration(r.Wall * float64(time.Second)))

	var events []object
	add := func(at time.Time, kind string, fields ...object) {
		event := make(object)
		for _, more := range fields {
			maps.Copy(event, more)
		}
		maps.Copy(event, object{"v": 1, "time": at, "run": r.Run, "type": kind})
		events = append(events, event)
	}

	started := object{"app": r.App, "workers": len(r.Workers)}
	if s := r.Sweep; s != nil {
		started["sweep"] = object{"tasks": s.Tasks, "done": s.Done, "earlier_run": s.EarlierRun}
	}
	add(r.Started, "run", started)

	for _, w := range r.Workers {
		worker := object{"rank": w.Rank, "attempt": w.Attempt, "site": w.Site, "host": w.Host}
		if w.Started.IsZero() || w.Ended.IsZero() {
			continue
		}
		add(w.Started, "worker", worker, object{"state": "running"})
		add(w.Ended, "worker", worker,
			object{"state": w.State, "exit": w.Exit, "signal": w.Signal, "reason": w.Reason},
			object{"memory": w.Memory, "cpu_s": w.CPU, "seconds": w.Seconds})
	}
	for _, site := range r.Sites {
		add(end, "site", site)
	}
	add(end, "end", object{"outcome": r.Outcome, "exit": r.Exit, "error": r.Error, "failures": r.Failures, "wall_s": r.Wall})

	var lines bytes.Buffer
	encoder := json.NewEncoder(&lines)
	for _, event := range events {
		if err := encoder.Encode(event); err != nil {
			return nil, err
		}
	}
	return lines.Bytes(), nil
}
