import static java.nio.charset.StandardCharsets.UTF_8;

import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import java.io.File;
import java.util.concurrent.TimeUnit;

/** Writes a key with the files of {@code metastore setup client}. */
public class Main {
    public static void main(String[] args) throws Exception {
        var builder = Client.builder().endpoints("https://10.0.0.1:2379").authority("10.0.0.1");
        builder.sslContext(tls -> tls.trustManager(new File("ca.crt"))
                .keyManager(new File("client.crt"), new File("client.key")));

        try (var client = builder.build()) {
            var key = ByteSequence.from("/app/java", UTF_8);
            client.getKVClient().put(key, ByteSequence.from("java", UTF_8)).get(1, TimeUnit.MINUTES);
        }
    }
}
