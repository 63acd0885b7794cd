// Package tiering tests tiered storage with whole brokers: records move to a bucket, all protocols
// read them there, and a lost broker is restored from it.
//
// In `make test` the bucket is a directory. `make soak PARTS='tiers s3'` adds long histories, kills
// and real servers of S3. Start reading at storage_test.go.
package tiering
