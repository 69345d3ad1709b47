//! Edits of single settings of workloads, apps and the services of stacks.

use super::*;

const SERVICE: &str = "shop-web";

fn edit_request(workload: &str, action: &str, body: &Value) -> Request {
    let path = format!("/api/v1/workloads/{workload}/{action}");
    Request::post(&path, body.to_string())
}

impl TestClient {
    async fn settled_view(&self, workload: &str) -> Value {
        self.json(&format!("workloads/{workload}?wait=20s")).await
    }

    /// Posts to a workload, and returns its spec once it has settled.
    async fn spec_after(&self, workload: &str, action: &str, body: Value) -> Value {
        self.send(edit_request(workload, action, &body)).await.ok();
        self.settled_view(workload).await["spec"].clone()
    }

    async fn overrides(&self, workload: &str) -> Value {
        self.json(&format!("workloads/{workload}/source")).await["overrides"].clone()
    }

    /// Deploys the app `web` with a worker, and returns the main workload's spec.
    async fn release(&self, image: &str, mut settings: Value) -> Value {
        settings["update"] = json!({"min_healthy": "1ms"});
        (settings["command"], settings["port"]) = (json!("serve"), json!("none"));
        let release = json!({"image": image, "processes": {"worker": "work"}});
        let body = json!({"release": release, "settings": settings});
        let request = Request::put("/api/v1/apps/web", body.to_string());
        self.send(request).await.ok();
        let spec = self.settled().await["spec"].clone();
        self.settled_view("web-worker").await;
        spec
    }

    /// Deploys the app `web` with one route. Without the route, its port would be public.
    async fn release_with_route(&self, route: Value) {
        let update = json!({"min_healthy": "1ms"});
        let settings = json!({"command": "serve", "routes": [route], "update": update});
        let body = json!({"release": {"image": "web:1"}, "settings": settings, "private": false});
        let request = Request::put("/api/v1/apps/web", body.to_string());
        self.send(request).await.ok();
        self.settled().await;
    }

    /// Applies the stack `shop`, and returns the warnings and the service's spec.
    async fn up(&self, environment: Value) -> (String, Value) {
        let web = json!({
            "image": "web", "command": ["serve"], "environment": environment,
            "x-prism": {"update": {"min_healthy": "1ms"}},
        });
        let body = json!({"compose": json!({"services": {"web": web}}).to_string()});
        let request = Request::put("/api/v1/stacks/shop", body.to_string());
        let warnings = self.send(request).await.ok().json()["warnings"].to_string();
        (warnings, self.settled_view(SERVICE).await["spec"].clone())
    }
}

#[tokio::test]
async fn an_edit_changes_only_its_fields_and_resolves_no_image() {
    let client = TestClient::new().await;
    let fields = json!({
        "image": "web", "replicas": 2, "env": {"A": "1", "B": "x\r\ny"},
        "reserve": {"memory": "16Mi"}, "publish": ["8080:80"], "labels": {"team": "shop"},
    });
    let mut expected = client.deploy(fields).await["spec"].clone();
    let lookups = client.lookups();
    let edit = json!({"set_env": {"C": "3"}, "unset_env": ["A"], "memory": "1Gi"});
    expected["env"] = json!({"B": "x\r\ny", "C": "3"});
    expected["resources"]["memory"] = json!("1Gi");
    assert_eq!(client.spec_after("web", "edit", edit).await, expected);
    assert_eq!(client.lookups(), lookups);
}

#[tokio::test]
async fn an_edit_is_refused_after_a_change_that_its_plan_did_not_see() {
    let client = TestClient::new().await;
    client.deploy(json!({})).await;
    let edit = json!({"set_env": {"A": "mine"}});
    let plan = client.send(edit_request("web", "edit/plan", &edit)).await;
    let plan = plan.ok().json();
    assert_eq!(plan["workloads"][0]["changes"][0]["to"], "mine");
    client.deploy(json!({"env": {"A": "theirs"}})).await;
    let request = edit_request("web", "edit", &edit);
    let request = request.header("if-match", plan["etag"].as_str().unwrap());
    client.send(request).await.error(412);
}

#[tokio::test]
async fn replacing_a_volume_needs_consent() {
    let client = TestClient::new().await;
    client.deploy(json!({})).await;
    let mount = json!({"mount": [{"at": "/data"}]});
    client.spec_after("web", "edit", mount).await;
    let swap =
        json!({"unmount": ["/data"], "mount": [{"at": "/data", "name": "new", "size": "1Gi"}]});
    client
        .send(edit_request("web", "edit", &swap))
        .await
        .error(409);
    let spec = client
        .spec_after("web", "edit?accept_data_loss=true", swap)
        .await;
    assert_eq!(spec["volumes"][0]["name"], "new");
}

#[tokio::test]
async fn a_new_route_requires_the_login_of_the_others() {
    let client = TestClient::admin().await;
    let routes = json!([{"host": "a.example", "port": 80, "login": "viewer"}]);
    client.deploy(json!({"routes": routes})).await;
    let edit = json!({"remove_routes": ["A.example"], "add_routes": [{"url": "b.example/api/"}]});
    let routes = &client.spec_after("web", "edit", edit).await["routes"];
    assert_eq!(
        select_fields(&routes[0], "host path port login"),
        json!(["b.example", "/api", 80, "viewer"])
    );
    assert!(routes[1].is_null());
}

#[tokio::test]
async fn a_plan_refuses_a_value_for_a_secret_that_a_stack_would_overwrite() {
    let client = TestClient::new().await;
    let compose = "services: {web: {image: web, command: [serve], secrets: [key]}}\nsecrets: {key: {file: key}}";
    let body = json!({"compose": compose, "files": {"key": "a"}});
    let request = Request::put("/api/v1/stacks/shop", body.to_string());
    client.send(request).await.ok();
    let owned = client.settled_view(SERVICE).await["spec"]["secrets"][0]["name"].clone();
    for (secret, status) in [(owned, 409), (json!("new"), 200)] {
        let edit = json!({"pending_secrets": [secret], "attach_secrets": {"KEY": secret}});
        let response = client.send(edit_request(SERVICE, "edit/plan", &edit)).await;
        assert_eq!(response.status, status, "{}", response.json());
    }
}

#[tokio::test]
async fn an_apps_edit_reaches_its_workers_and_outlasts_a_deploy() {
    let client = TestClient::admin().await;
    client.release("web:1", json!({})).await;
    client.set_secret().await;
    let edit = json!({"set_env": {"A": "1"}, "attach_secrets": {"TOKEN": "KEY"}});
    client.spec_after("web", "edit", edit).await;
    assert_eq!(
        client.settled_view("web-worker").await["spec"]["env"]["A"],
        "1"
    );
    let spec = client.release("web:2", json!({})).await;
    assert_eq!(spec["env"]["A"], "1");
    assert_eq!(spec["secrets"], json!([{"name": "KEY", "env": "TOKEN"}]));
    let request = edit_request("web-worker", "edit", &json!({"replicas": 2}));
    client.send(request).await.error(409);
}

#[tokio::test]
async fn an_app_keeps_the_port_that_only_its_routes_state() {
    let client = TestClient::admin().await;
    let route = json!({"host": "a.example", "port": 3000});
    client.release_with_route(route).await;
    for edit in [
        json!({"add_routes": [{"url": "b.example"}]}),
        json!({"remove_routes": ["a.example", "b.example"]}),
    ] {
        let spec = client.spec_after("web", "edit", edit).await;
        assert_eq!(spec["env"]["PORT"], "3000");
    }
}

#[tokio::test]
async fn no_port_replaces_an_apps_last_route_with_a_login() {
    let client = TestClient::admin().await;
    let route = json!({"host": "a.example", "login": "viewer"});
    client.release_with_route(route).await;
    let edit = json!({"remove_routes": ["a.example"]});
    client.spec_after("web", "edit", edit).await;
    assert_eq!(client.settled().await["published"], json!([]));
}

#[tokio::test]
async fn an_apps_edit_leaves_its_rollback_in_place() {
    let client = TestClient::admin().await;
    for image in ["web:1", "web:2"] {
        let settings = json!({"env": {"FROM": image}, "volumes": ["/data"]});
        client.release(image, settings).await;
    }
    client.run_action("rollback", "").await;
    let spec = client
        .spec_after("web", "edit", json!({"set_env": {"A": "1"}}))
        .await;
    assert_eq!(select_fields(&spec["env"], "FROM A"), json!(["web:1", "1"]));
    assert_eq!(spec["image"], "web:1");
    assert_eq!(client.overrides("web").await, json!(["env.FROM"]));

    let forget = json!({"forget_overrides": true});
    assert_eq!(client.spec_after("web", "edit", forget).await, spec);
    assert_eq!(client.overrides("web").await, json!([]));
    assert_eq!(client.release("web:3", json!({})).await["env"], spec["env"]);
}

#[tokio::test]
async fn a_services_edit_outlasts_deploys_until_the_file_has_its_value() {
    let client = TestClient::new().await;
    client.up(json!({"A": "file"})).await;
    let edit = json!({"set_env": {"A": "edit"}, "replicas": 2, "mount": [{"at": "/data"}]});
    let edited = client.spec_after(SERVICE, "edit", edit).await;
    let (warnings, spec) = client.up(json!({"A": "file"})).await;
    assert_eq!(spec, edited);
    assert!(warnings.contains("env.A"), "{warnings}");

    client.up(json!({"A": "edit"})).await;
    assert_eq!(
        client.overrides(SERVICE).await,
        json!(["replicas", "volumes./data"])
    );
    assert_eq!(
        client.up(json!({"A": "later"})).await.1["env"]["A"],
        "later"
    );
}

#[tokio::test]
async fn a_rollback_takes_back_a_services_last_edit() {
    let client = TestClient::new().await;
    client.up(json!({})).await;
    for value in ["good", "bad"] {
        client
            .spec_after(SERVICE, "edit", json!({"set_env": {"A": value}}))
            .await;
    }
    client.spec_after(SERVICE, "rollback", json!({})).await;
    assert_eq!(client.up(json!({})).await.1["env"], json!({"A": "good"}));

    client
        .spec_after(SERVICE, "edit", json!({"forget_overrides": true}))
        .await;
    assert_eq!(client.up(json!({})).await.1["env"], json!({}));
}

#[tokio::test]
async fn an_edit_leaves_a_stopped_service_stopped() {
    let client = TestClient::new().await;
    client.up(json!({})).await;
    let stop = Request::post("/api/v1/workloads/shop-web/stop", "");
    client.send(stop).await.ok();
    client
        .spec_after(SERVICE, "edit", json!({"cpu": "2"}))
        .await;
    let view = client.settled_view(SERVICE).await;
    assert_eq!(
        (&view["stopped"], &view["resources"]["cpu"]),
        (&json!(true), &json!("2"))
    );
}
