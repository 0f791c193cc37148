// Takes a processor for some seconds in one method, and writes how long that was by both clocks to did.json.

import java.lang.management.ManagementFactory;
import java.lang.management.ThreadMXBean;
import java.nio.file.Files;
import java.nio.file.Path;

public class Burn {
    static final ThreadMXBean CLOCK = ManagementFactory.getThreadMXBean();
    static volatile long number;

    static void burn(double seconds) {
        for (double end = CLOCK.getCurrentThreadCpuTime() + 1e9 * seconds; CLOCK.getCurrentThreadCpuTime() < end; ) {
            for (int step = 0; step < 1_000_000; step++) number++;
        }
    }

    public static void main(String[] arguments) throws Exception {
        long cpu = CLOCK.getCurrentThreadCpuTime(), wall = System.nanoTime();
        burn(Double.parseDouble(System.getenv("BURN_SECONDS")));
        cpu = CLOCK.getCurrentThreadCpuTime() - cpu;
        wall = System.nanoTime() - wall;
        Files.writeString(Path.of("did.json"), "{\"cpu\": " + cpu + ", \"wall\": " + wall + "}");
        Thread.sleep(3000); // pyroscope-java sends every second here, and not at the end
    }
}
