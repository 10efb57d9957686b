package examples

import (
	"os"
	"testing"
)

func TestSpringHasTheJUnitExtension(t *testing.T) {
	t.Parallel()
	original, err := os.ReadFile("consumer-java/src/test/java/Ackproxy.java")
	if err != nil {
		t.Fatal(err)
	}
	copied, err := os.ReadFile("consumer-spring/src/test/java/example/Ackproxy.java")
	if err != nil || string(copied) != "package example;\n\n"+string(original) {
		t.Errorf("want the same Ackproxy.java in consumer-spring as in consumer-java, apart from its package: %v", err)
	}
}
