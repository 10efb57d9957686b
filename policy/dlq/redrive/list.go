package redrive

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/ackproxy/ackproxy/policy/dlq/internal/history"
	"github.com/ackproxy/ackproxy/policy/dlq/letter"
)

// Range names records to replay from their source topic, as a line of "ackproxy report --records KIND -o json" does.
// Only Topic, Partition, First and Last are required.
type Range struct {
	Topic     string `json:"topic"`
	TopicID   string `json:"topic_id"`
	Partition int32  `json:"partition"`
	First     int64  `json:"first"`
	Last      int64  `json:"last"` // included

	Group     string    `json:"group"`
	Cause     string    `json:"cause"`
	Uncertain bool      `json:"uncertain"` // the records may not be lost
	Time      time.Time `json:"time"`      // when the records failed
	Member    string    `json:"member_id"`
	ClientID  string    `json:"client_id"`
	Principal string    `json:"principal"`

	Line int `json:"-"` // in the list's file, for error messages
}

// MaxListedRecords is the maximum number of offsets in Options.Records. A run keeps all of them in memory.
const MaxListedRecords = 5_000_000

// certainCauses are replayed without Options.Include. A range without a cause was written by hand.
var certainCauses = []string{"", "rejected", causeDeliveryLimit, "letter_lost", "no_payload", "skipped"}

// listFilterKeys are the keys, apart from those about the payload, for which a Range has a value.
var listFilterKeys = []string{
	"topic", "partition", "offset", "group", "id", "member", "client-id", "principal", "older", "newer",
}

var topicIDPattern = regexp.MustCompile(`^([\w-]{22})?$`)

func validateRecordList(list []Range, filter Filter) error {
	for _, t := range filter.terms {
		if !t.needsPayload() && !slices.Contains(listFilterKeys, t.key) {
			return fmt.Errorf("filter %q: only dead letters have %s (with --records, write key, value, header.NAME, %s)",
				t.text, t.key, strings.Join(listFilterKeys, ", "))
		}
	}

	capacity := int64(MaxListedRecords)
	for _, listed := range list {
		switch {
		case listed.Topic == "":
			return listed.errorf(`"topic" is missing`)
		case listed.Partition < 0 || listed.First < 0:
			return listed.errorf(`"partition" and "first" must not be negative`)
		case listed.Last < listed.First:
			return listed.errorf(`"last" is below "first" (for one record, write its offset in both)`)
		case !topicIDPattern.MatchString(listed.TopicID):
			return listed.errorf(`"topic_id" is not a topic id (kafka-topics.sh --describe prints it)`)
		case listed.Last-listed.First >= capacity:
			return listed.errorf("the list has more than %d offsets (split it)", MaxListedRecords)
		}

		capacity -= listed.Last - listed.First + 1
	}

	return nil
}

func (r *Range) errorf(format string, args ...any) error {
	return fmt.Errorf("--records: line %d: %s", r.Line, fmt.Sprintf(format, args...))
}

// checkListBounds refuses offsets beyond the end of the log, where a second run would find the copies of the first.
func (r *sourceReplayer) checkListBounds() error {
	for _, listed := range r.Records {
		if !r.isRangeOfSourceTopic(&listed) || cmp.Or(listed.TopicID, r.source.id) != r.source.id {
			continue
		}
		if !r.source.hasReachedOffset(listed.Partition, listed.Last) {
			return listed.errorf(
				"partition %d of %s has no offset %d, so nothing was replayed (correct or remove the line)",
				listed.Partition, r.Reread, listed.Last)
		}
	}
	return nil
}

// isRangeOfSourceTopic accepts the topic id too, because a list has only the id if no proxy knew the topic's name.
func (r *sourceReplayer) isRangeOfSourceTopic(listed *Range) bool {
	return listed.Topic == r.Reread || listed.Topic == r.source.id
}

// addReferencesForRange adds a reference for each selected record of a range.
func (r *sourceReplayer) addReferencesForRange(listed *Range) {
	dead := deadLetter{Info: letter.Info{
		Group:     listed.Group,
		Topic:     listed.Topic,
		Partition: listed.Partition,
		Time:      listed.Time,
		Member:    listed.Member,
		ClientID:  listed.ClientID,
		Principal: listed.Principal,
	}}

	if r.isRangeOfSourceTopic(listed) {
		dead.Topic = r.Reread
	}

	dead.source = history.Entry{Topic: dead.Topic, TopicID: listed.TopicID, Partition: dead.Partition}

	cause := cmp.Or(listed.Cause, "uncertain")
	isCertain := !listed.Uncertain && slices.Contains(certainCauses, listed.Cause)
	isIncluded := isCertain || slices.Contains(r.Include, cause)

	for i := range listed.Last - listed.First + 1 {
		dead.Offset = listed.First + i
		dead.source.Offset = dead.Offset
		dead.ID = "" // or the catalog would keep the id of the previous offset
		dead.ID = r.catalog.deadLetterID(&dead)
		r.catalog.setState(&dead)
		dead.acceptedLate = dead.acceptedLate || cause == "accepted_late"

		switch {
		case !r.countAndSelect(&dead, r.referenceFilter):
		case dead.Topic != r.Reread:
			r.result.countSkippedWithoutPayload(dead.Topic, 1)
		case isIncluded:
			r.addReference(&dead, "")
		default:
			r.addReference(&dead, cause)
		}
	}
}
