import java.util.List;
import org.opensearch.Version;
import org.opensearch.common.settings.Settings;
import org.opensearch.env.Environment;
import org.opensearch.node.Node;
import org.opensearch.plugins.PluginInfo;
import org.opensearch.transport.Netty4ModulePlugin;

/** Runs OpenSearch on 127.0.0.1. The arguments are its directory, its HTTP port and its transport port. */
public class SingleNode extends Node {
    private static final PluginInfo HTTP_TRANSPORT = new PluginInfo(
        "netty4", "HTTP transport", "1", Version.CURRENT, "25", Netty4ModulePlugin.class.getName(), List.of(), false);

    SingleNode(Settings settings) {
        super(new Environment(settings, null), List.of(HTTP_TRANSPORT), true);
    }

    public static void main(String[] args) throws Exception {
        Settings settings = Settings.builder()
            .put("path.home", args[0])
            .put("http.port", args[1])
            .put("transport.port", args[2])
            .put("network.host", "127.0.0.1")
            .put("node.name", "test")
            .put("discovery.type", "single-node")
            .put("cluster.routing.allocation.disk.threshold_enabled", false)
            .build();
        new SingleNode(settings).start();
        Thread.currentThread().join();
    }
}
