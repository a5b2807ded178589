package literals

import (
	"slices"
	"strings"
)

// computeText evaluates a function that builds a path, a text or a list, if the call is to one.
func (t *trace) computeText(name string, c call) (v value, ok bool) {
	first := c.at(0)
	isOfText := c.receiver.texts != nil
	switch name {
	case "join", "joinpath", "path", "purepath", "file.path", "resolve":
		if name == "join" && isOfText {
			return joinAll(first.items, func(a, b value) value { return concat(concat(a, c.receiver), b) }), true
		}
		if isOfText {
			c.args = slices.Insert(c.args, 0, c.receiver)
		}
		if len(c.args) == 0 {
			return textValue("."), true
		}
		return joinAll(c.args, joinPaths), true
	case "here":
		return joinAll(slices.Insert(c.args, 0, localValue(t.Root)), joinPaths), true
	case "paste0":
		return joinAll(c.args, concat), true
	case "paste":
		separator, hasSeparator := c.keywords["sep"]
		return joinAll(c.args, func(a, b value) value { return concat(concat(a, separator), b) }), hasSeparator
	case "sprintf":
		return sprintf(first.single(), listValue(c.args[min(1, len(c.args)):])), true
	case "format":
		return formatCall(c), isOfText
	case "dirname":
		return parentOf(first), true
	case "basename":
		return baseOf(first), true
	case "splitext":
		return listValue([]value{withoutExtension(first), {}}), true
	case "with_name":
		return joinPaths(parentOf(c.receiver), first), true
	case "with_suffix":
		return concat(withoutExtension(c.receiver), first), true
	case "replace":
		isSimple := first.isExact() && c.at(1).isExact()
		return c.receiver.mapTexts(strings.NewReplacer(first.single(), c.at(1).single()).Replace), isOfText && isSimple
	case "lower":
		return c.receiver.mapTexts(strings.ToLower), !strings.Contains(c.receiver.single(), local)
	case "zfill":
		return padded(c.receiver, first.single()), true
	case "split":
		return split(c.receiver, first), true
	case "startswith":
		t.testNames(c.receiver)
	case "fnmatch", "match", "fullmatch", "search", "grep", "grepl":
		t.testNames(mergeAll(append(slices.Clip(c.args), c.receiver)))
	case "endswith":
		if first.single() == unknown || !strings.HasSuffix(c.receiver.single(), first.single()) {
			t.testNames(c.receiver)
		}
		return forAll(c.receiver, func(text string) bool { return strings.HasSuffix(text, first.single()) }).value(), first.isExact()
	case "len", "length":
		return lengthOf(first), true
	case "is.null":
		return compare(first, "==", no.value()).value(), true
	case "range":
		return rangeOf(c.args), true
	case "c":
		return listValue(c.args), true
	case "dict":
		return value{object: &scope{names: c.keywords}}, true
	case "slice":
		return sliced(c.receiver, first, false, len(c.args) == 1), true
	case "enumerate":
		return listValue([]value{listValue([]value{textValue(anyNumber), first.element()})}), first.single() != stdinPath
	case "get":
		if c.receiver.object == nil {
			return value{}, false
		}
		if _, isSet := c.receiver.object.lookUp(first.single()); !isSet {
			return oneOf([]value{c.at(1), {}}), true // the object may have entries that the trace has not seen
		}
		return entries(c.receiver, first), true
	}
	return value{}, false
}

// joinAll joins some values in turn. R's lists count as each of their items.
func joinAll(parts []value, join func(a, b value) value) (whole value) {
	for i, part := range parts {
		if i == 0 {
			whole = part.element()
		} else {
			whole = join(whole, part.element())
		}
	}
	return whole
}

// formatCall evaluates Python's method format.
func formatCall(c call) value {
	next := inTurn(c.args)
	return fill(c.receiver.single(), func(field string) value {
		if i, ok := textValue(field).number(); ok {
			return c.at(i)
		}
		if field == "" {
			return next(field)
		}
		return c.keywords[field]
	})
}

func split(text, separator value) value {
	if !text.isExact() || len(text.texts) > 1 || !separator.isExact() {
		return value{}
	}
	var items []value
	for part := range strings.SplitSeq(text.single(), separator.single()) {
		items = append(items, textValue(part))
	}
	return listValue(items)
}

func rangeOf(args []value) value {
	if len(args) == 1 {
		args = []value{textValue("0"), args[0]}
	}
	if len(args) != 2 {
		return textValue(anyNumber)
	}
	return sequence([]value{args[0], arithmetic(args[1], "-", textValue("1"))})
}
