package owed

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/ackproxy/ackproxy/codec"
	"github.com/ackproxy/ackproxy/policy"
	"github.com/ackproxy/ackproxy/policy/dlq/internal/memory"
)

// fill reports records that are no neighbours.
func fill(table *Table, group string, state State, records int64) (refused int) {
	entry := delivery(state, 5)
	entry.Letter.Group = group
	for i := range records {
		refused += len(table.Apply(entry.Partition(), 2*i, 2*i, Reported{Entry: entry}))
	}
	return refused
}

func TestNearlyFullTableNamesWhoFillsIt(t *testing.T) {
	table := NewTable(100)
	fill(table, "small", Unplaced, 5)
	fill(table, "large", Unplaced, 94)
	if crowding := table.CrowdingGroups(); crowding != nil {
		t.Errorf("got %v below the size, want no group", crowding)
	}

	refused := fill(table, "large", Unplaced, 240)
	if crowding := table.CrowdingGroups(); !slices.Equal(crowding, []string{"large"}) || refused > 0 {
		t.Errorf("got %v and %d refused records, want only the large group, and room for its deliveries", crowding, refused)
	}
	if refused := fill(table, "settled", Settled, 1); refused != 1 {
		t.Error("a settled delivery has taken the room of deliveries that can be lost")
	}
	if refused := fill(table, "large", Unplaced, 250); refused != 5 {
		t.Errorf("got %d refused records, want the 5 beyond the limit", refused)
	}
}

type anyRecord struct{}

func (anyRecord) Record(codec.UUID, int32, int64) (policy.Record, error) { return policy.Record{}, nil }

func TestCopiesAreFreedWithTheirLastRecord(t *testing.T) {
	table, room := NewTable(100), memory.New(1<<20)
	entry := delivery(Unplaced, 5)
	entry.Records = anyRecord{}
	entry.Records, _ = CopyRecords(Run{First: 0, Last: 1, Value: entry}, room, 10)
	table.Apply(entry.Partition(), 0, 1, Reported{Entry: entry})

	for offset, isUsed := range []bool{true, false} {
		table.Apply(entry.Partition(), int64(offset), int64(offset), Written{AcquiredAt: entry.AcquiredAt})
		if (room.Used() > 0) != isUsed {
			t.Errorf("got %d used bytes after offset %d, want some: %v", room.Used(), offset, isUsed)
		}
	}

	unwanted, _ := CopyRecords(Run{Value: &Entry{Records: anyRecord{}}}, room, 10)
	table.Apply(entry.Partition(), 0, 0, Copied{Entry: entry, Records: unwanted})
	if room.Used() != 0 {
		t.Errorf("got %d used bytes for copies that no entry has taken, want 0", room.Used())
	}
}

func load(t *testing.T, dir string) (offsets []int64) {
	t.Helper()
	if err := NewFile(dir, NewTable(1)).Load(func(run Run) { offsets = append(offsets, run.First) }); err != nil {
		t.Fatal(err)
	}
	return offsets
}

func newSavedTable(t *testing.T, records int64) (*Table, *File) {
	t.Helper()
	table := NewTable(DefaultSize)
	file := NewFile(t.TempDir(), table)
	if err := file.Load(func(Run) {}); err != nil {
		t.Fatal(err)
	}
	fill(table, "g", Due, records)
	save(t, file)
	return table, file
}

func save(t *testing.T, file *File) {
	t.Helper()
	if isSaved, err := file.Save(); !isSaved {
		t.Fatal(err)
	}
}

func remove(table *Table, offset int64) {
	entry := delivery(Due, 5)
	table.Apply(entry.Partition(), offset, offset, Written{AcquiredAt: entry.AcquiredAt})
}

func TestFileFollowsTheTable(t *testing.T) {
	const records = 1000
	table, file := newSavedTable(t, records)
	random := rand.New(rand.NewPCG(1, 2))
	entry := delivery(Due, 5)
	snapshots := map[string]bool{}
	for range 40 {
		for range 60 {
			offset := 2 * random.Int64N(records)
			if random.IntN(4) == 0 {
				remove(table, offset)
			} else {
				table.Apply(entry.Partition(), offset, offset, Reported{Entry: entry})
			}
		}
		save(t, file)
		snapshots[file.snapshotID] = true

		var want []int64
		for _, run := range table.Runs(entry.Partition(), Due, records) {
			want = append(want, run.First)
		}
		if got := load(t, file.dir); !slices.Equal(got, want) {
			t.Fatalf("the file has %d records, want the %d of the table", len(got), len(want))
		}
	}
	if len(snapshots) > 2 {
		t.Errorf("got %d snapshots for fewer changes than the table has records, want at most 2", len(snapshots))
	}

	if _, err := file.SaveSnapshot(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(filepath.Join(file.dir, ChangesName)); err == nil {
		t.Error("changes are left beside the last snapshot")
	}
}

func TestFirstFormatOfChangesOpens(t *testing.T) {
	const record = `"group":"g","topic_id":"AAAAAAAAAAAAAAAAAAAAAQ","partition":1,`
	snapshot := `{"version":1,"deliveries":[{` + record + `"first":1,"last":1}]}`
	header := `{"version":1,"snapshot":"` + identifySnapshot([]byte(snapshot)) + "\"}\n"
	changes := `{` + record + `"first":1,"last":1,"gone":true}` + "\n{" + record + `"first":3,"last":3,"held":true}` + "\n"
	for name, c := range map[string]struct {
		content string
		want    int64
	}{
		"whole":                 {header + changes, 3},
		"cut short":             {header + changes + `{"group":"g","top`, 3},
		"cut within the header": {header[:20], 1},
		"for another snapshot":  {`{"version":1,"snapshot":"00"}` + "\n" + changes, 1},
	} {
		dir := t.TempDir()
		for name, content := range map[string]string{SnapshotName: snapshot, ChangesName: c.content} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if got := load(t, dir); !slices.Equal(got, []int64{c.want}) {
			t.Errorf("%s: got the offsets %v, want %d", name, got, c.want)
		}
	}
}
