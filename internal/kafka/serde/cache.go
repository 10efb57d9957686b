package serde

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"
)

const (
	maxCachedSchemas     = 1000
	maxCachedSchemaBytes = 4 * MaxSchemaBytes // of their texts
	maxCachedFailures    = 1000

	failureTTL = 5 * time.Second
	// timeoutTTL is longer than a request may take, so that a search spends most of its time searching.
	timeoutTTL = 3 * requestTimeout

	// Binary data that begins with a zero can have any id. These limit the requests that such data causes.
	maxFailureBurst      = 200
	maxFailuresPerSecond = 20
)

type loadFunc func(ctx context.Context, id int) (compiled schema, size int, err error)

// schemaCache keeps the schemas that were used last, and remembers failures for some seconds.
type schemaCache struct {
	load    loadFunc
	loading singleflight.Group

	mu            sync.Mutex
	schemas       *simplelru.LRU[int, cachedSchema]
	schemaBytes   int
	failures      *simplelru.LRU[int, failure]
	outage        failure
	failureBudget *rate.Limiter
	budgetErr     error // the error while the budget is used up
}

type cachedSchema struct {
	schema schema
	size   int
}

type failure struct {
	err       error
	expiresAt time.Time
}

func newSchemaCache(load loadFunc) *schemaCache {
	c := &schemaCache{load: load, failureBudget: rate.NewLimiter(maxFailuresPerSecond, maxFailureBurst)}

	// NewLRU fails only for a size below 1.
	c.schemas, _ = simplelru.NewLRU(maxCachedSchemas, func(_ int, evicted cachedSchema) { c.schemaBytes -= evicted.size })
	c.failures, _ = simplelru.NewLRU[int, failure](maxCachedFailures, nil)
	return c
}

func (c *schemaCache) get(ctx context.Context, id int) (schema, error) {
	if cached, err := c.lookUp(id); cached != nil || err != nil {
		return cached, err
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	// Other callers wait for the same load, so it does not end with this caller's context.
	done := c.loading.DoChan(strconv.Itoa(id), func() (any, error) {
		return c.loadAndStore(context.WithoutCancel(ctx), id)
	})
	select {
	case result := <-done:
		loaded, _ := result.Val.(schema)
		return loaded, result.Err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// lookUp returns neither a schema nor an error if the registry should be asked.
func (c *schemaCache) lookUp(id int) (schema, error) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if cached, ok := c.schemas.Get(id); ok {
		return cached.schema, nil
	}

	now := time.Now()
	if failed, ok := c.failures.Get(id); ok && now.Before(failed.expiresAt) {
		return nil, failed.err
	}
	if now.Before(c.outage.expiresAt) {
		return nil, c.outage.err
	}
	if c.failureBudget.TokensAt(now) < 1 {
		return nil, c.budgetErr
	}
	return nil, nil
}

func (c *schemaCache) loadAndStore(ctx context.Context, id int) (schema, error) {
	loaded, size, err := c.load(ctx, id)

	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		c.storeFailure(id, err)
		return nil, err
	}

	c.schemas.Remove(id) // Add would replace it without subtracting its size
	c.schemas.Add(id, cachedSchema{schema: loaded, size: size})
	c.schemaBytes += size
	for c.schemaBytes > maxCachedSchemaBytes {
		c.schemas.RemoveOldest()
	}
	return loaded, nil
}

func (c *schemaCache) storeFailure(id int, err error) {
	now := time.Now()
	failed := failure{err: err, expiresAt: now.Add(failureTTL)}
	if outage, ok := errors.AsType[*outageError](err); ok {
		if outage.isTimeout {
			failed.expiresAt = now.Add(timeoutTTL)
		}
		c.outage = failed
		return
	}

	c.failures.Add(id, failed)
	c.failureBudget.AllowN(now, 1)
	c.budgetErr = fmt.Errorf("the schema was not requested, because many other ids have just failed (the last: %w)", err)
}
