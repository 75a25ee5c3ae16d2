// The AWS SDK for Go, version 2, with its default settings. See tests/s3/clients.
package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/feature/s3/manager"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
	"github.com/aws/smithy-go/encoding/httpbinding"
)

var (
	ctx    = context.Background()
	bucket = aws.String(os.Getenv("BUCKET"))
	client = s3.NewFromConfig(must(config.LoadDefaultConfig(ctx)))
	small  = must(io.ReadAll(open("small")))
	large  = must(io.ReadAll(open("large")))
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func require(holds bool, what ...any) {
	if !holds {
		panic(fmt.Sprintln(what...))
	}
}

func open(name string) *os.File {
	return must(os.Open(filepath.Join(os.Getenv("FILES"), name)))
}

func put(key string, body io.Reader) *s3.PutObjectOutput {
	return must(client.PutObject(ctx, &s3.PutObjectInput{Bucket: bucket, Key: &key, Body: body}))
}

func returns(input s3.GetObjectInput, want []byte) {
	input.Bucket = bucket
	body := must(client.GetObject(ctx, &input)).Body
	defer body.Close()
	require(bytes.Equal(must(io.ReadAll(body)), want), "wrong bytes in", *input.Key)
}

func holds(key string, want []byte) { returns(s3.GetObjectInput{Key: &key}, want) }

func createBucket() { must(client.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: bucket})) }

func files() {
	put("small", open("small"))
	holds("small", small)
	put("empty", open("empty"))
	holds("empty", nil)
}

func upload(key string, body io.Reader) {
	input := &s3.PutObjectInput{Bucket: bucket, Key: &key, Body: body}
	etag := *must(manager.NewUploader(client).Upload(ctx, input)).ETag
	require(strings.Contains(etag, "-"), "not a multipart ETag:", etag)
}

func multipart() {
	upload("large", open("large"))
	buffer := manager.NewWriteAtBuffer(make([]byte, 0, len(large)))
	input := &s3.GetObjectInput{Bucket: bucket, Key: aws.String("large")}
	must(manager.NewDownloader(client).Download(ctx, buffer, input))
	require(bytes.Equal(buffer.Bytes(), large), "wrong bytes")
}

func streamOfUnknownLength() {
	upload("stream", io.MultiReader(open("large")))
	holds("stream", large)
}

func byteRange() {
	input := s3.GetObjectInput{Key: aws.String("large"), Range: aws.String("bytes=5242870-5242889")}
	returns(input, large[5242870:5242890])
}

func oddNames() {
	var want, listed []string
	for name := range strings.Lines(string(must(io.ReadAll(open("names"))))) {
		key := "odd/" + strings.TrimSuffix(name, "\n")
		want = append(want, key)
		put(key, strings.NewReader(key))
		source := httpbinding.EscapePath(*bucket+"/"+key, false)
		must(client.CopyObject(ctx, &s3.CopyObjectInput{
			Bucket: bucket, Key: aws.String("copy"), CopySource: &source}))
		holds("copy", []byte(key))
	}
	pages := s3.NewListObjectsV2Paginator(client, &s3.ListObjectsV2Input{
		Bucket: bucket, Prefix: aws.String("odd/"), MaxKeys: aws.Int32(3)})
	var objects []types.ObjectIdentifier
	for pages.HasMorePages() {
		for _, object := range must(pages.NextPage(ctx)).Contents {
			listed = append(listed, *object.Key)
			objects = append(objects, types.ObjectIdentifier{Key: object.Key})
		}
	}
	slices.Sort(want)
	require(slices.Equal(listed, want), "listed", listed)
	deleted := must(client.DeleteObjects(ctx, &s3.DeleteObjectsInput{
		Bucket: bucket, Delete: &types.Delete{Objects: objects}})).Deleted
	require(len(deleted) == len(want), "deleted", len(deleted))
}

func send(method, link string, body []byte) []byte {
	response := must(http.DefaultClient.Do(must(http.NewRequest(method, link, bytes.NewReader(body)))))
	defer response.Body.Close()
	content := must(io.ReadAll(response.Body))
	require(response.StatusCode == 200, response.Status, string(content))
	return content
}

func presignedLinks() {
	signer, key := s3.NewPresignClient(client), aws.String("linked name")
	send("PUT", must(signer.PresignPutObject(ctx, &s3.PutObjectInput{Bucket: bucket, Key: key})).URL, small)
	link := must(signer.PresignGetObject(ctx, &s3.GetObjectInput{Bucket: bucket, Key: key})).URL
	require(bytes.Equal(send("GET", link, nil), small), "wrong bytes")
}

func versions() {
	must(client.PutBucketVersioning(ctx, &s3.PutBucketVersioningInput{Bucket: bucket,
		VersioningConfiguration: &types.VersioningConfiguration{Status: "Enabled"}}))
	first := put("versioned", open("small")).VersionId
	put("versioned", strings.NewReader("second"))
	holds("versioned", []byte("second"))
	returns(s3.GetObjectInput{Key: aws.String("versioned"), VersionId: first}, small)
}

func run(name string, step func()) (passed bool) {
	defer func() {
		if failure := recover(); failure != nil {
			fmt.Printf("FAILED %s\n%v\n", name, failure)
		}
	}()
	step()
	fmt.Println("ok", name)
	return true
}

func main() {
	results := []bool{
		run("create_bucket", createBucket),
		run("files", files),
		run("multipart", multipart),
		run("stream_of_unknown_length", streamOfUnknownLength),
		run("byte_range", byteRange),
		run("odd_names", oddNames),
		run("presigned_links", presignedLinks),
		run("versions", versions),
	}
	if slices.Contains(results, false) {
		os.Exit(1)
	}
}
