import pageAt from "../shop";

export default pageAt("/cart");
