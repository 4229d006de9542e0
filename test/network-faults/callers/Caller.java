/** Makes grpc-java calls over Netty on command. caller.ts documents the line protocol. Usage: Caller HOST:PORT */
import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.MethodDescriptor.MethodType;
import io.grpc.Status;
import io.grpc.netty.NettyChannelBuilder;
import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.io.UncheckedIOException;
import java.util.Base64;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;

public final class Caller {
    private final ManagedChannel channel;
    private final Map<String, ClientCall<byte[], byte[]>> calls = new ConcurrentHashMap<>();

    private Caller(String endpoint) {
        channel = NettyChannelBuilder.forTarget(endpoint).usePlaintext().build();
    }

    public static void main(String[] args) throws IOException {
        Caller caller = new Caller(args[0]);
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            caller.handleCommand(line.split(" ", -1));
        }
        caller.channel.shutdownNow();
    }

    private void handleCommand(String[] words) {
        String number = words[1];
        switch (words[0]) {
            case "unary":
                CallOptions options = CallOptions.DEFAULT.withDeadlineAfter(Long.parseLong(words[3]), TimeUnit.MILLISECONDS);
                ClientCall<byte[], byte[]> unary = start(number, method(MethodType.UNARY, words[2]), options);
                unary.sendMessage(Base64.getDecoder().decode(words[4]));
                unary.halfClose();
                break;
            case "open":
                start(number, method(MethodType.BIDI_STREAMING, words[2]), CallOptions.DEFAULT);
                break;
            case "send":
                calls.get(number).sendMessage(Base64.getDecoder().decode(words[2]));
                break;
            case "cancel":
                ClientCall<byte[], byte[]> call = calls.get(number);
                // The call may already have ended.
                if (call != null) call.cancel("by the caller", null);
                break;
            default:
                throw new IllegalArgumentException(words[0]);
        }
    }

    private ClientCall<byte[], byte[]> start(String number, MethodDescriptor<byte[], byte[]> method, CallOptions options) {
        ClientCall<byte[], byte[]> call = channel.newCall(method, options);
        calls.put(number, call);
        call.start(new ClientCall.Listener<byte[]>() {
            @Override
            public void onMessage(byte[] message) {
                emit(number + " message " + Base64.getEncoder().encodeToString(message));
                call.request(1);
            }

            @Override
            public void onClose(Status status, Metadata trailers) {
                calls.remove(number);
                emit(number + " end " + status.getCode().value() + " " + status.getDescription());
            }
        }, new Metadata());
        call.request(2);
        return call;
    }

    private static synchronized void emit(String line) {
        System.out.println(line);
    }

    /** Returns a method descriptor that passes messages through as raw bytes. */
    private static MethodDescriptor<byte[], byte[]> method(MethodType type, String path) {
        MethodDescriptor.Marshaller<byte[]> raw = new MethodDescriptor.Marshaller<>() {
            @Override
            public InputStream stream(byte[] message) {
                return new ByteArrayInputStream(message);
            }

            @Override
            public byte[] parse(InputStream stream) {
                try {
                    return stream.readAllBytes();
                } catch (IOException error) {
                    throw new UncheckedIOException(error);
                }
            }
        };
        return MethodDescriptor.newBuilder(raw, raw).setType(type).setFullMethodName(path.substring(1)).build();
    }
}
