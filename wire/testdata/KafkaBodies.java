// Writes the bodies of kafka-4.4.0.txt with Apache Kafka's own classes. After a definition was added to wire/messages:
//
//	java -cp kafka-clients-4.4.0.jar:slf4j-api.jar KafkaBodies.java KEY... >> kafka-4.4.0.txt     (and keep the file sorted by key)
//
// With the argument "records" and the jars of the coordinators, it writes internal/storage/topicrecords/testdata/group-records-4.4.0.txt.

import java.nio.ByteBuffer;
import java.util.HexFormat;
import java.util.Map;
import java.util.TreeMap;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ByteBufferAccessor;
import org.apache.kafka.common.protocol.Message;
import org.apache.kafka.common.protocol.MessageUtil;
import org.apache.kafka.common.protocol.types.BoundField;
import org.apache.kafka.common.protocol.types.Field;
import org.apache.kafka.common.protocol.types.Schema;
import org.apache.kafka.common.protocol.types.Struct;
import org.apache.kafka.common.protocol.types.TaggedFields;
import org.apache.kafka.common.protocol.types.Type;
import org.apache.kafka.common.record.internal.MemoryRecords;

class KafkaBodies {
    final boolean full;
    int n; // of the last value

    KafkaBodies(boolean full) {
        this.full = full;
    }

    public static void main(String[] keys) throws Exception {
        if (keys[0].equals("records")) {
            records("group", 3);
            records("share", 0);
            return;
        }
        for (String key : keys) {
            ApiKeys api = ApiKeys.forId(Integer.parseInt(key));
            write(api, "request", api.messageType.requestSchemas());
            write(api, "response", api.messageType.responseSchemas());
        }
    }

    /** Prints a full and a sparse record of each type of a coordinator, from a first type on. */
    static void records(String coordinator, int first) throws Exception {
        Class<?> types = Class.forName("org.apache.kafka.coordinator." + coordinator + ".generated.CoordinatorRecordType");
        for (Object type : types.getEnumConstants()) {
            short id = (short) types.getMethod("id").invoke(type);
            for (int sample = 0; id >= first && sample < 2; sample++) {
                KafkaBodies values = new KafkaBodies(sample == 0);
                String key = values.hex(types.getMethod("newRecordKey").invoke(type));
                System.out.printf("%s %04x%s 0000%s%n", coordinator, id, key, values.hex(types.getMethod("newRecordValue").invoke(type)));
            }
        }
    }

    String hex(Object message) throws Exception {
        Struct body = struct((Schema) message.getClass().getField("SCHEMA_0").get(null));
        ByteBuffer out = ByteBuffer.allocate(body.sizeOf());
        body.writeTo(out);
        if (!full && message.getClass().getSimpleName().equals("ConsumerGroupMemberMetadataValue")) {
            // The default of this tag is an empty struct, so Kafka writes null into it.
            ((Message) message).read(new ByteBufferAccessor(out.flip()), (short) 0);
            Class<?> classic = message.getClass().getMethod("classicMemberMetadata").getReturnType();
            message.getClass().getMethod("setClassicMemberMetadata", classic).invoke(message, (Object) null);
            out = MessageUtil.toByteBufferAccessor((Message) message, (short) 0).buffer();
        }
        return HexFormat.of().formatHex(out.array());
    }

    static void write(ApiKeys api, String direction, Schema[] schemas) {
        for (short version = api.oldestVersion(); version <= api.latestVersion(); version++) {
            for (String sample : new String[] {"full", "sparse"}) {
                Struct body = new KafkaBodies(sample.equals("full")).struct(schemas[version]);
                ByteBuffer out = ByteBuffer.allocate(body.sizeOf());
                body.writeTo(out);
                System.out.println(api.id + " " + version + " " + direction + " " + sample + " " + HexFormat.of().formatHex(out.array()));
            }
        }
    }

    Struct struct(Schema schema) {
        Struct s = new Struct(schema);
        for (BoundField f : schema.fields()) {
            s.set(f, f.def.type instanceof TaggedFields ? tags((TaggedFields) f.def.type) : value(f.def.name, f.def.type));
        }
        return s;
    }

    Map<Integer, Object> tags(TaggedFields type) {
        Map<Integer, Object> values = new TreeMap<>();
        if (full) {
            for (Map.Entry<Integer, Field> f : new TreeMap<>(type.fields()).entrySet()) {
                values.put(f.getKey(), value(f.getValue().name, f.getValue().type));
            }
        }
        return values;
    }

    Object value(String name, Type type) {
        if (type.isNullable() && !full) {
            return null;
        }
        if (type.isArray()) {
            Object[] elements = new Object[full ? 2 : 1];
            for (int i = 0; i < elements.length; i++) {
                elements[i] = value(name, type.arrayElementType().get());
            }
            return elements;
        }
        if (type instanceof Schema) {
            return struct((Schema) type);
        }
        n++;
        String kind = type.toString();
        if (kind.endsWith("STRING")) {
            return name + "-" + n;
        }
        if (kind.endsWith("BYTES")) {
            return ByteBuffer.wrap((name + n).getBytes());
        }
        if (kind.endsWith("RECORDS")) {
            return MemoryRecords.readableRecords(ByteBuffer.wrap((name + n).getBytes()));
        }
        return switch (kind) {
            case "BOOLEAN" -> n % 2 == 0;
            case "INT8" -> (byte) n;
            case "INT16" -> (short) (1000 + n);
            case "UINT16" -> 40_000 + n;
            case "INT32" -> 100_000 + n;
            case "INT64" -> 10_000_000_000L + n;
            case "FLOAT64" -> n + 0.5;
            case "UUID" -> new Uuid(0x0102030405060708L, n);
            default -> throw new IllegalArgumentException("no value for " + kind);
        };
    }
}
