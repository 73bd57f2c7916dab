// The AWS SDK for Go.
package main

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"reflect"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/feature/s3/manager"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func equal(found, expected any) {
	if !reflect.DeepEqual(found, expected) {
		panic(fmt.Sprintf("found %.200s, expected %.200s", fmt.Sprint(found), fmt.Sprint(expected)))
	}
}

func statusOf(_ any, err error) int {
	var failure interface{ HTTPStatusCode() int }
	if errors.As(err, &failure) {
		return failure.HTTPStatusCode()
	}
	return must(200, err)
}

func text(body io.Reader) string { return string(must(io.ReadAll(body))) }

func main() {
	fmt.Println("aws-sdk-go-v2", aws.SDKVersion)
	ctx := context.Background()
	client := s3.NewFromConfig(must(config.LoadDefaultConfig(ctx)))
	bucket, odd := &os.Args[1], "a/größe & <ü>+%"
	put := func(key, content string) *s3.PutObjectInput {
		return &s3.PutObjectInput{Bucket: bucket, Key: &key, Body: strings.NewReader(content)}
	}
	get := func(key string) *s3.GetObjectInput { return &s3.GetObjectInput{Bucket: bucket, Key: &key} }
	read := func(input *s3.GetObjectInput) string { return text(must(client.GetObject(ctx, input)).Body) }

	must(client.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: bucket}))

	large := make([]byte, 11<<20)
	must(rand.Read(large))
	// A stream of unknown length.
	stream := put("large", "")
	stream.Body = io.MultiReader(bytes.NewReader(large))
	equal(len(must(manager.NewUploader(client).Upload(ctx, stream)).CompletedParts), 3)
	equal(read(get("large")), string(large))
	inRanges := manager.NewWriteAtBuffer(nil)
	must(manager.NewDownloader(client).Download(ctx, inRanges, get("large")))
	equal(inRanges.Bytes(), large)
	must(client.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: bucket, Key: stream.Key}))

	etag := must(client.PutObject(ctx, put(odd, "some text"))).ETag
	must(client.PutObject(ctx, put("empty", "")))
	signer := s3.NewPresignClient(client)
	upload := must(signer.PresignPutObject(ctx, &s3.PutObjectInput{Bucket: bucket, Key: aws.String("presigned")}))
	request := must(http.NewRequest("PUT", upload.URL, strings.NewReader("by address")))
	equal(must(http.DefaultClient.Do(request)).StatusCode, 200)
	download := must(signer.PresignGetObject(ctx, get("presigned")))
	equal(text(must(http.Get(download.URL)).Body), "by address")

	equal(read(get(odd)), "some text")
	equal(read(get("empty")), "")
	equal(read(&s3.GetObjectInput{Bucket: bucket, Key: &odd, Range: aws.String("bytes=5-7"), IfMatch: etag}), "tex")
	equal(statusOf(client.GetObject(ctx, &s3.GetObjectInput{Bucket: bucket, Key: &odd, IfNoneMatch: etag})), 304)
	onlyNew := put(odd, "no")
	onlyNew.IfNoneMatch = aws.String("*")
	equal(statusOf(client.PutObject(ctx, onlyNew)), 412)

	var keys []string
	var listed types.Delete
	pages := s3.NewListObjectsV2Paginator(client, &s3.ListObjectsV2Input{Bucket: bucket, MaxKeys: aws.Int32(2)})
	for pages.HasMorePages() {
		for _, object := range must(pages.NextPage(ctx)).Contents {
			keys = append(keys, *object.Key)
			listed.Objects = append(listed.Objects, types.ObjectIdentifier{Key: object.Key})
		}
	}
	equal(keys, []string{odd, "empty", "presigned"})
	must(client.DeleteObjects(ctx, &s3.DeleteObjectsInput{Bucket: bucket, Delete: &listed}))
	equal(statusOf(client.GetObject(ctx, get(odd))), 404)
	must(client.DeleteBucket(ctx, &s3.DeleteBucketInput{Bucket: bucket}))
}
