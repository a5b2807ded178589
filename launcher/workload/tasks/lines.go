package tasks

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// readLines returns the values in a list for the parameter with the given name, which is empty for --each.
func readLines(file, param string, files Files) (list, error) {
	if file == "" {
		return nil, errors.New("@: the file name is missing")
	}
	data, err := files.Read(file)
	if err != nil {
		return nil, err
	}
	if file == "-" {
		file = "standard input"
	}

	var omitted omissions
	values, err := files.lines(data, param, &omitted)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	files.report(file, &omitted)
	return list{{lines: values}}, nil
}

// lines returns one value for each line that is neither blank nor a comment. The value is the whole line, with any commas
// and quotes, but without the spaces around it.
func (r *Reading) lines(data []byte, param string, omitted *omissions) (values []string, err error) {
	const advice = "save it as UTF-8"
	saved, err := decode(data)
	if err != nil {
		return nil, hint.Errorf(err, advice)
	}
	text, err := withoutInnerReturns(saved)
	if err != nil {
		return nil, err
	}

	hadReturns := text != saved
	earlier := r.earlierRows(func(p Param) bool { return p.Name == param && !p.Column })
	areCommands := r.EachIsCommand && param == ""

	values = make([]string, 0, min(strings.Count(text, "\n")+1, maxTasks))
	for number := 1; text != ""; number++ {
		var line string
		line, text = cutLine(text)
		value := trim(line)
		if value == "" {
			continue
		}

		hasHash := value[0] == '#'
		isSkipped := isComment(value) || (hasHash && areCommands)
		isValid := utf8.ValidString(value)
		position := 0
		isEarlier := false
		isCleaned := value != line || hadReturns
		isOdd := isCleaned || hasHash || !isValid
		if isOdd {
			position, isEarlier = earlier.find(line)
		}

		switch {
		case isEarlier:
			if value != line || isSkipped {
				omitted.kept.add(number)
			}
			value = earlier.params[0].Values[position]
		case isSkipped:
			omitted.comments.add(number)
			continue
		case !isValid:
			return nil, hint.Errorf(notUTF8(number), advice)
		case hasHash && !r.AsData:
			return nil, hashError(number, value)
		case value != line:
			omitted.spaces.add(number)
		}

		if len(values) == maxTasks {
			return nil, tooManyTasks(fmt.Sprintf("line %d is value %d", number, maxTasks+1))
		}
		values = append(values, value)
	}

	if len(values) == 0 && omitted.comments.count > 0 {
		return nil, errors.New(`the file has no values, only comments that start with "# "`)
	}
	if len(values) == 0 {
		return nil, errors.New("the file has no values")
	}
	return values, nil
}
