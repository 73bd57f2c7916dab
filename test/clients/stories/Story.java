import java.io.ByteArrayInputStream;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse.BodyHandlers;
import java.time.Duration;
import java.util.List;
import java.util.Objects;
import java.util.Random;
import software.amazon.awssdk.core.async.AsyncRequestBody;
import software.amazon.awssdk.core.sync.RequestBody;
import software.amazon.awssdk.core.util.VersionInfo;
import software.amazon.awssdk.services.s3.S3AsyncClient;
import software.amazon.awssdk.services.s3.S3Client;
import software.amazon.awssdk.services.s3.model.ObjectIdentifier;
import software.amazon.awssdk.services.s3.model.S3Exception;
import software.amazon.awssdk.services.s3.presigner.S3Presigner;

/** The AWS SDK for Java 2. */
class Story {
  static final String ODD = "a/gr\u00f6\u00dfe & <\u00fc>+%";

  public static void main(String[] args) throws Exception {
    System.out.println("AWS SDK for Java " + VersionInfo.SDK_VERSION);
    var bucket = args[0];
    var s3 = S3Client.create();
    s3.createBucket(r -> r.bucket(bucket));

    var large = new byte[17 << 20];
    new Random().nextBytes(large);
    try (var inParts = S3AsyncClient.builder().multipartEnabled(true).build()) {
      var stored = inParts.putObject(r -> r.bucket(bucket).key("large"), AsyncRequestBody.fromBytes(large));
      equal(stored.join().eTag().endsWith("-3\""), true);
    }
    equal(s3.getObjectAsBytes(r -> r.bucket(bucket).key("large")).asByteArray(), large);
    s3.deleteObject(r -> r.bucket(bucket).key("large"));

    var etag = s3.putObject(r -> r.bucket(bucket).key(ODD), RequestBody.fromString("some text")).eTag();
    s3.putObject(r -> r.bucket(bucket).key("empty"), RequestBody.empty());
    var stream = new ByteArrayInputStream("a stream".getBytes());
    s3.putObject(r -> r.bucket(bucket).key("streamed"), RequestBody.fromInputStream(stream, 8));

    var signer = S3Presigner.create();
    var hour = Duration.ofHours(1);
    var upload = signer.presignPutObject(p -> p.signatureDuration(hour).putObjectRequest(r -> r.bucket(bucket).key("presigned")));
    var download = signer.presignGetObject(p -> p.signatureDuration(hour).getObjectRequest(r -> r.bucket(bucket).key("presigned")));
    var http = HttpClient.newHttpClient();
    var put = HttpRequest.newBuilder(upload.url().toURI()).PUT(BodyPublishers.ofString("by address"));
    equal(http.send(put.build(), BodyHandlers.ofString()).statusCode(), 200);
    equal(http.send(HttpRequest.newBuilder(download.url().toURI()).build(), BodyHandlers.ofString()).body(), "by address");

    equal(s3.getObjectAsBytes(r -> r.bucket(bucket).key(ODD)).asUtf8String(), "some text");
    equal(s3.getObjectAsBytes(r -> r.bucket(bucket).key("empty")).asUtf8String(), "");
    equal(s3.getObjectAsBytes(r -> r.bucket(bucket).key("streamed")).asUtf8String(), "a stream");
    equal(s3.getObjectAsBytes(r -> r.bucket(bucket).key(ODD).range("bytes=5-7").ifMatch(etag)).asUtf8String(), "tex");
    equal(statusOf(() -> s3.getObjectAsBytes(r -> r.bucket(bucket).key(ODD).ifNoneMatch(etag))), 304);
    equal(statusOf(() -> s3.putObject(r -> r.bucket(bucket).key(ODD).ifNoneMatch("*"), RequestBody.fromString("no"))), 412);

    var keys = s3.listObjectsV2Paginator(r -> r.bucket(bucket).maxKeys(3)).contents().stream().map(each -> each.key()).toList();
    equal(keys, List.of(ODD, "empty", "presigned", "streamed"));
    var objects = keys.stream().map(key -> ObjectIdentifier.builder().key(key).build()).toList();
    s3.deleteObjects(r -> r.bucket(bucket).delete(d -> d.objects(objects)));
    equal(statusOf(() -> s3.getObjectAsBytes(r -> r.bucket(bucket).key(ODD))), 404);
    s3.deleteBucket(r -> r.bucket(bucket));
  }

  static void equal(Object found, Object expected) {
    if (!Objects.deepEquals(found, expected)) throw new AssertionError("found " + found + ", expected " + expected);
  }

  static int statusOf(Runnable request) {
    try {
      request.run();
      return 200;
    } catch (S3Exception error) {
      return error.statusCode();
    }
  }
}
