import com.google.protobuf.ByteString;
import com.google.protobuf.DescriptorProtos.FileDescriptorSet;
import com.google.protobuf.Descriptors;
import com.google.protobuf.DynamicMessage;
import com.google.protobuf.Message;
import com.google.protobuf.TextFormat;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientInterceptors;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.StatusRuntimeException;
import io.grpc.netty.NettyChannelBuilder;
import io.grpc.protobuf.ProtoUtils;
import io.grpc.stub.ClientCalls;
import io.grpc.stub.MetadataUtils;
import io.grpc.stub.StreamObserver;
import java.io.FileInputStream;
import java.net.InetSocketAddress;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

/** A program on grpc-java, without generated code. program_test.go describes its input and output. */
public class WithGrpc {
  static final Map<String, Descriptors.MethodDescriptor> methods = new HashMap<>();

  public static void main(String[] args) throws Exception {
    loadSchema(args[2]);
    var address = new InetSocketAddress(args[0], Integer.parseInt(args[1]));
    Channel channel = connect(address);
    readAndWrite(channel);

    Object lease = field(call(channel, "LeaseGrant", "TTL: 120"), "ID");
    String lock = text(field(call(channel, "Lock", "name: '/locks/java' lease: " + lease), "key"));
    List<Stream> watches = new ArrayList<>();
    List<Stream> keepAlives = new ArrayList<>();
    for (int i = 0; i < 6; i++) {
      Channel own = connect(address);
      var watch = new Stream(own, "Watch");
      System.out.println("watch " + field(watch.exchange("create_request { key: '/tick' }"), "created"));
      watches.add(watch);
      keepAlives.add(new Stream(own, "LeaseKeepAlive"));
    }

    System.out.println("waiting");
    for (var input = new Scanner(System.in); input.hasNextLine(); ) {
      String tick = input.nextLine();
      for (Stream watch : watches) {
        var events = (List<?>) field(watch.next(), "events");
        expect(1, events.size());
        expect(tick, text(field(field(events.get(0), "kv"), "value")));
      }
      for (Stream keepAlive : keepAlives) {
        expect(120L, field(keepAlive.exchange("ID: " + lease), "TTL"));
      }
      expect(1L, field(call(channel, "Range", "key: '" + lock + "'"), "count"));
      System.out.println("waiting");
    }
    call(channel, "Unlock", "key: '" + lock + "'");
    System.out.println("unlock " + field(call(channel, "Range", "key: '" + lock + "'"), "count"));
  }

  static void readAndWrite(Channel channel) throws Exception {
    for (int i = 0; i < 100; i++) {
      call(channel, "Put", "key: '/java/" + i + "' value: 'v'");
    }
    String all = "key: '/java/' range_end: '/java0'";
    List<Object> streamed = new ArrayList<>();
    ClientCalls.blockingServerStreamingCall(open(channel, "RangeStream"), request("RangeStream", all))
        .forEachRemaining(page -> streamed.addAll((List<?>) field(field(page, "range_response"), "kvs")));
    expect(field(call(channel, "Range", all), "kvs"), streamed);
    System.out.println("list " + streamed.size());
    System.out.println("delete " + field(call(channel, "DeleteRange", all), "deleted"));
    refused(channel, "Authenticate", "name: 'app' password: 'wrong'");
    refused(channel, "Put", "key: 'private'");
    refused(channel, "Put", "key: '/java/0' lease: 12345");
    refused(channel, "Range", "key: '/java/0' revision: 1000000");
  }

  static void loadSchema(String path) throws Exception {
    List<Descriptors.FileDescriptor> files = new ArrayList<>();
    for (var encoded : FileDescriptorSet.parseFrom(new FileInputStream(path)).getFileList()) {
      var file = Descriptors.FileDescriptor.buildFrom(encoded, files.toArray(new Descriptors.FileDescriptor[0]), true);
      files.add(file);
      file.getServices().forEach(service -> service.getMethods().forEach(m -> methods.put(m.getName(), m)));
    }
  }

  static Channel connect(InetSocketAddress address) throws Exception {
    Channel channel = NettyChannelBuilder.forAddress(address).usePlaintext().build();
    Object token = field(call(channel, "Authenticate", "name: 'app' password: 'secret'"), "token");
    var headers = new Metadata();
    headers.put(Metadata.Key.of("token", Metadata.ASCII_STRING_MARSHALLER), (String) token);
    return ClientInterceptors.intercept(channel, MetadataUtils.newAttachHeadersInterceptor(headers));
  }

  static ClientCall<Message, Message> open(Channel channel, String name) {
    var method = methods.get(name);
    var type = method.isClientStreaming() ? MethodDescriptor.MethodType.BIDI_STREAMING
        : method.isServerStreaming() ? MethodDescriptor.MethodType.SERVER_STREAMING : MethodDescriptor.MethodType.UNARY;
    var builder = MethodDescriptor.newBuilder(
        ProtoUtils.<Message>marshaller(DynamicMessage.getDefaultInstance(method.getInputType())),
        ProtoUtils.<Message>marshaller(DynamicMessage.getDefaultInstance(method.getOutputType())));
    builder.setType(type).setFullMethodName(method.getService().getFullName() + "/" + name);
    return channel.newCall(builder.build(), CallOptions.DEFAULT);
  }

  static Message request(String method, String fields) throws Exception {
    var builder = DynamicMessage.newBuilder(methods.get(method).getInputType());
    TextFormat.merge(fields, builder);
    return builder.build();
  }

  static Message call(Channel channel, String method, String fields) throws Exception {
    return ClientCalls.blockingUnaryCall(open(channel, method), request(method, fields));
  }

  static void refused(Channel channel, String method, String fields) throws Exception {
    try {
      throw new AssertionError("no error, but " + call(channel, method, fields));
    } catch (StatusRuntimeException error) {
      System.out.println(method + " " + error.getMessage());
    }
  }

  static Object field(Object value, String name) {
    var message = (Message) value;
    return message.getField(message.getDescriptorForType().findFieldByName(name));
  }

  static String text(Object bytes) {
    return ((ByteString) bytes).toStringUtf8();
  }

  static void expect(Object expected, Object actual) {
    if (!expected.equals(actual)) {
      throw new AssertionError("expected " + expected + ", got " + actual);
    }
  }

  /** A bidirectional stream that must not end. */
  static class Stream implements StreamObserver<Message> {
    final BlockingQueue<Object> received = new LinkedBlockingQueue<>();
    final String method;
    final StreamObserver<Message> requests;

    Stream(Channel channel, String method) {
      this.method = method;
      requests = ClientCalls.asyncBidiStreamingCall(open(channel, method), this);
    }

    Message exchange(String fields) throws Exception {
      requests.onNext(request(method, fields));
      return next();
    }

    Message next() throws Exception {
      Object next = received.poll(30, TimeUnit.SECONDS);
      if (next instanceof Message response) {
        return response;
      }
      throw new AssertionError(method + " got " + next);
    }

    public void onNext(Message response) {
      received.add(response);
    }

    public void onError(Throwable error) {
      received.add(error);
    }

    public void onCompleted() {
      received.add("the end of the stream");
    }
  }
}
