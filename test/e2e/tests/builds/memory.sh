start_server
capacity=$(prismctl node ls -o json | field items.0.capacity.memory)
fill_node() { prismctl sandbox create --name idle --cpu 100m --memory $(((capacity >> 20) - 100))Mi; }
fill_node

# A step may use memory that others have reserved, and is then the kernel's first victim.
dockerfile "RUN python3 -c 'b\"x\" * (400 << 20)' && grep -x 1000 /proc/self/oom_score_adj"; build
lacks '^1000$' prismctl sandbox exec idle -- cat /proc/self/oom_score_adj

# Stated memory is reserved.
build --no-cache --memory 512Mi 2> said & client=$!
soon says 'waits for 512Mi' cat said; prismctl build cancel web; client_fails

# A running step does not keep other work from starting.
prismctl sandbox rm idle; start_endless_build
fill_node
prismctl build cancel web; client_fails
